//! Interfaces that wait until it is this node's turn to change their mode (edge). [`crate::interfaces::mode_rollout`]
//! says when that is.

use herald_announcer::Links;
use herald_ebpf::Mode;

use super::{Served, ServedInterfaces, Why, attached_as};
use crate::status::{InterfaceReason, RetryReason};

impl ServedInterfaces {
    /// Has an interface, or each that could be better, wait for its turn to get the wanted mode.
    ///
    /// # Errors
    ///
    /// Why there is none.
    pub fn retry_native(&mut self, interface: Option<&str>) -> Result<(), RetryReason> {
        let is_meant = |name: &String| interface.is_none_or(|interface| interface == name);
        if self.served.values().any(Served::is_ciliums) {
            return Err(RetryReason::LeftToCilium);
        }
        let (mut refusal, mut is_any) = (RetryReason::NotServed, false);
        for (name, served) in self.served.iter_mut().filter(|(name, _)| is_meant(name)) {
            if self.datapath.is_none() {
                return Err(RetryReason::NotLoaded);
            }
            match (served.mode, served.index, self.choices.of(name).is_free()) {
                (Some(Mode::Native), ..) => refusal = RetryReason::IsNative,
                (.., false) => refusal = RetryReason::AskedFor,
                _ if served.why.is_none() => refusal = RetryReason::AskedFor,
                (_, None, _) => {}
                _ => {
                    let words = "the wanted mode is tried again when it is this node's turn";
                    served.why = Some(Why::new(InterfaceReason::WaitsForTurn, words));
                    is_any = true;
                }
            }
        }
        if is_any { Ok(()) } else { Err(refusal) }
    }

    /// Whether an interface waits for its turn.
    pub fn wants_turn(&self) -> bool {
        self.served.values().any(Served::waits)
    }

    /// Gives waiting interfaces the wanted mode, if they take it. The link may go for a moment.
    pub fn take_turn(&mut self, links: &Links) {
        let waiting = self.served.iter().filter(|(_, served)| served.waits());
        for name in waiting.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let wanted = self.choices.of(&name).wanted();
            let (Some(link), Some(wanted), Some(datapath)) =
                (links.by_name.get(&name), wanted, &mut self.datapath)
            else {
                continue;
            };
            let served = attached_as(link, datapath.attach(&name, wanted));
            self.set(&name, served);
        }
    }

    /// Whether all interfaces with programs have a link.
    pub fn are_linked(&self, links: &Links) -> bool {
        let with_programs = self.served.iter().filter(|(_, served)| served.mode.is_some());
        let is_linked = |name: &String| links.by_name.get(name).is_some_and(|link| link.carrier);
        with_programs.map(|(name, _)| name).all(is_linked)
    }
}
