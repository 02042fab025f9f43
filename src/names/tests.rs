use super::*;
use crate::observed::{Kind, ObjectKey};

/// The lower the number, the older the object.
fn wish(name: &str, namespace: &str, number: u8) -> Wish {
    Wish {
        name: format!("{name}.local"),
        second: None,
        object: ObjectKey { kind: Kind::Service, namespace: namespace.into(), name: name.into() },
        created: number.to_string(),
        addresses: [[192, 168, 1, number].into()].into(),
        services: BTreeMap::new(),
    }
}

fn given(wishes: Vec<Wish>, kept: &[Kept]) -> Vec<String> {
    let kept: Vec<_> = kept.iter().map(|kept| (None, kept.clone())).collect();
    let line = |Name { wish, result }| match result {
        Ok(kept) => format!("{} {}", kept.namespace, kept.said()),
        Err((reason, _)) => format!("{} {reason:?}", wish.object.namespace),
    };
    assign(&Observed::default(), wishes, &kept).into_iter().map(line).collect()
}

#[test]
fn a_name_is_the_oldest_objects_unless_another_had_it_first() {
    let both = || vec![wish("web", "a", 2), wish("web", "b", 1)];
    assert_eq!(given(both(), &[]), ["b web.local", "a Taken"]);
    assert_eq!(given(both(), &[Kept::new("web.local", "a")]), ["a web.local", "b Taken"]);
    assert_eq!(given(both(), &[Kept::new("web.local", "gone")]), ["b web.local", "a Taken"]);
}

#[test]
fn a_name_with_a_number_is_taken_too() {
    let kept = Kept { conflict: Some(([192, 168, 1, 9].into(), 2)), ..Kept::new("web.local", "a") };
    let wishes = vec![wish("web", "a", 2), wish("web-2", "b", 1)];
    assert_eq!(given(wishes, &[kept]), ["b Taken", "a web-2.local"]);
}

#[test]
fn who_has_not_asked_gets_its_namespace_added_and_keeps_that() {
    let unasked = || Wish { second: Some("web-a.local".into()), ..wish("web", "a", 1) };
    assert_eq!(given(vec![unasked(), wish("web", "b", 2)], &[]), ["a web-a.local", "b web.local"]);
    assert_eq!(given(vec![unasked()], &[Kept::new("web-a.local", "a")]), ["a web-a.local"]);
}

#[test]
fn one_address_has_its_name_once() {
    assert_eq!(given(vec![wish("web", "a", 1), wish("web", "b", 1)], &[]), ["a web.local"]);
}

#[test]
fn one_namespace_leaves_room_for_others() {
    let many = (0..3000).map(|number| wish(&format!("n{number}"), "a", 1));
    let given = given(many.chain([wish("web", "b", 2)]).collect(), &[]);
    assert!(given.contains(&"a TooMany".to_owned()) && given.contains(&"b web.local".to_owned()));
}
