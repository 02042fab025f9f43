use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::RecordType;
use proptest::prelude::*;

use super::answers::Received;
use super::packets::{self, Packet};
use super::responder::Responder;
use super::{Host, NameState, Role, WantedNames, records};

const CLIENT: &str = "192.168.1.100:5353";

fn at(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn wanted(names: &[&str], last: u8, role: &Role) -> WantedNames {
    let host = Host {
        addresses: [[192, 168, 1, last].into()].into(),
        services: [("_http._tcp".to_owned(), 80)].into(),
        role: role.clone(),
        interfaces: ["eth0".to_owned()].into(),
    };
    let hosts = names.iter().map(|name| ((*name).to_owned(), host.clone())).collect();
    WantedNames { hosts, ..WantedNames::default() }
}

fn begun(wanted: &WantedNames, seed: u64) -> Responder {
    let mut responder = Responder::new(seed);
    responder.set(wanted, "eth0", at(0));
    responder
}

/// Until it has nothing more to say.
fn run(responder: &mut Responder) -> Vec<(Duration, Packet)> {
    let mut sent = Vec::new();
    while let Some(now) = responder.next_deadline() {
        sent.extend(responder.take_due(now).into_iter().map(|packet| (now, packet)));
    }
    sent
}

fn web() -> Responder {
    let mut responder = begun(&wanted(&["web.local"], 240, &Role::Take), 1);
    run(&mut responder);
    responder
}

fn query(name: &str, kind: RecordType) -> Message {
    let mut message = packets::lookup(name).message;
    message.queries = vec![Query::query(records::name(name).unwrap(), kind)];
    message
}

fn received(message: &Message, from: &str) -> Received {
    let message = Message::from_vec(&message.to_vec().unwrap()).unwrap();
    Received { message, from: from.parse().unwrap(), is_direct: false }
}

fn ask(responder: &mut Responder, query: &Message, from: &str, now: u64) -> Vec<Packet> {
    let mut sent = responder.receive(&received(query, from), at(now));
    sent.extend(responder.take_due(at(now)));
    sent
}

fn kinds(packets: &[Packet]) -> Vec<RecordType> {
    packets.iter().flat_map(|it| &it.message.answers).map(|it| it.record_type()).collect()
}

#[test]
fn a_name_is_probed_three_times_announced_twice_and_then_nothing_is_said() {
    let mut responder = begun(&wanted(&["web.local"], 240, &Role::Take), 1);
    assert_eq!(
        kinds(
            &responder
                .receive(&received(&query("web.local", RecordType::A), "192.168.1.9:999"), at(0))
        ),
        []
    );
    let sent = run(&mut responder);
    let steps: Vec<_> = sent
        .iter()
        .map(|(now, it)| ((*now - sent[0].0).as_millis(), it.message.answers.len()))
        .collect();
    assert_eq!(steps, [(0, 0), (250, 0), (500, 0), (750, 5), (1750, 5)]);
    let mut answers = sent[3].1.message.answers.iter();
    assert!(answers.all(|it| it.mdns_cache_flush == (it.record_type() != RecordType::PTR)));
}

#[test]
fn a_name_moves_without_a_goodbye_or_a_pause_and_goes_with_a_goodbye() {
    assert!(web().set(&wanted(&["web.local"], 240, &Role::None), "eth0", at(5000)).is_empty());
    let mut next = begun(&wanted(&["web.local"], 240, &Role::Continue), 2);
    assert_eq!(
        kinds(&ask(&mut next, &query("WEB.local", RecordType::A), CLIENT, 0)),
        [RecordType::A]
    );
    let other_address = web().set(&wanted(&["web.local"], 241, &Role::None), "eth0", at(5000));
    assert_eq!(kinds(&other_address), [RecordType::A]);
    let gone = web().set(&WantedNames::default(), "eth0", at(5000));
    assert!(kinds(&gone).len() == 6 && gone[0].message.answers.iter().all(|it| it.ttl == 0));
}

#[test]
fn a_type_that_is_not_there_is_denied() {
    let sent = ask(&mut web(), &query("web.local", RecordType::AAAA), CLIENT, 5000);
    assert_eq!(kinds(&sent), [RecordType::NSEC]);
    assert!(ask(&mut web(), &query("other.local", RecordType::A), CLIENT, 5000).is_empty());
}

#[test]
fn an_answer_is_multicast_once_a_second_and_not_to_who_knows_it() {
    let (mut responder, mut query) = (web(), query("web.local", RecordType::A));
    let first = ask(&mut responder, &query, CLIENT, 5000);
    assert!(ask(&mut responder, &query, CLIENT, 5100).is_empty());
    assert_eq!(run(&mut responder)[0].0, at(6000));
    query.answers.clone_from(&first[0].message.answers);
    assert!(ask(&mut responder, &query, CLIENT, 9000).is_empty());
    query.answers[0].ttl = 59;
    assert_eq!(ask(&mut responder, &query, CLIENT, 9000).len(), 1);
}

#[test]
fn who_asks_for_it_gets_a_unicast_answer() {
    let mut query = query("web.local", RecordType::A);
    query.metadata.id = 7;
    let [Packet { to, message }] = &ask(&mut web(), &query, "192.168.1.100:999", 5000)[..] else {
        panic!()
    };
    let answer = &message.answers[0];
    assert_eq!(
        (to.unwrap().port(), message.metadata.id, &message.queries),
        (999, 7, &query.queries)
    );
    assert_eq!((answer.ttl, answer.mdns_cache_flush), (10, false));
    query.queries[0].mdns_unicast_response = true;
    let to = |now| ask(&mut web(), &query, CLIENT, now).iter().map(|it| it.to).collect::<Vec<_>>();
    let client = CLIENT.parse::<SocketAddr>().ok();
    assert_eq!((to(5000), to(50_000)), (vec![client], vec![client, None]));
}

#[test]
fn three_hundred_names_fit_into_frames() {
    let names: Vec<_> = (0..300).map(|number| format!("name-{number}.local")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let mut responder = begun(&wanted(&names, 240, &Role::Take), 1);
    let announced = run(&mut responder);
    let browse = query("_http._tcp.local", RecordType::PTR);
    assert!(ask(&mut responder, &browse, CLIENT, 9000).is_empty(), "shared records wait");
    let answered = run(&mut responder);
    assert_eq!(answered.iter().map(|(_, it)| it.message.answers.len()).sum::<usize>(), 300);
    assert!(
        announced.iter().chain(&answered).all(|(_, it)| it.message.to_vec().unwrap().len() <= 1232)
    );
    let legacy = &ask(&mut responder, &browse, "192.168.1.100:999", 20_000)[0].message;
    assert!(legacy.metadata.truncation && legacy.to_vec().unwrap().len() <= 512);
}

#[test]
fn of_two_that_want_a_name_one_keeps_it_whenever_they_meet() {
    for (seed, meet) in (0..20).flat_map(|seed| [(seed, 0), (seed, 3000)]) {
        let mut both = [240, 241]
            .map(|last| begun(&wanted(&["web.local"], last, &Role::Take), seed * u64::from(last)));
        for now in (0..9000).step_by(10) {
            for me in 0..2 {
                if now == 4000 {
                    both[me]
                        .receive(&received(&query("web.local", RecordType::A), CLIENT), at(now));
                }
                for packet in both[me].take_due(at(now)).iter().filter(|_| now >= meet) {
                    both[1 - me].receive(&received(&packet.message, CLIENT), at(now));
                }
            }
        }
        let mut states = both.map(|it| it.states().next().unwrap().1);
        states.sort();
        assert_eq!(states, [NameState::Announced, NameState::Conflict([192, 168, 1, 100].into())]);
    }
}

proptest! {
    #[test]
    fn no_datagram_makes_it_panic(packet in 0..5_usize, changes in proptest::collection::vec(any::<(u8, u8)>(), 0..6)) {
        let mut other = begun(&wanted(&["web.local"], 241, &Role::Take), 1);
        let mut octets = run(&mut other)[packet].1.message.to_vec().unwrap();
        for (place, value) in changes {
            let place = usize::from(place) % octets.len();
            octets[place] = value;
        }
        if let Ok(message) = Message::from_vec(&octets) {
            let mut responder = web();
            responder.receive(&Received { message, from: CLIENT.parse().unwrap(), is_direct: false }, at(5000));
            prop_assert!(run(&mut responder).len() <= 5);
        }
    }
}
