//! What the programs remember of single flows to pods here (edge). They let go of it themselves when they need the
//! room; only that a pod has left a service, or had no part in it for a while, they cannot know.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use aya::maps::{Array, HashMap, Map, MapData, MapError};
use herald_ebpf_common::{
    Address, RecentFlows, ReverseKey, ReverseKey4, ReverseValue, ReverseValue4, ServiceKey,
    address, mapped,
};

use super::map_access::{failed, remove};
use super::sweeps::Forget;
use crate::Error;

const V6: [&str; 2] = ["BRIEF", "REVERSE"];
const V4: [&str; 2] = ["BRIEF4", "REVERSE4"];
/// The places of both kinds of maps.
const BRIEF: usize = 0;
const KEPT: usize = 1;
const RECENT: &str = "RECENT";

/// Pods that no longer serve a service port.
pub(super) type Left = BTreeSet<(ServiceKey, SocketAddr)>;

pub(super) struct Flows {
    v6: [HashMap<MapData, ReverseKey, ReverseValue>; 2],
    v4: [HashMap<MapData, ReverseKey4, ReverseValue4>; 2],
    recent: Array<MapData, RecentFlows>,
    /// The connections that were over at the last sweep.
    ended: (BTreeSet<ReverseKey4>, BTreeSet<ReverseKey>),
}

impl Flows {
    /// By the pins, because others read the same maps.
    pub(super) fn open(pins: &Path) -> Result<Self, Error> {
        Ok(Self {
            v6: [
                pinned(pins, V6[BRIEF], HashMap::try_from)?,
                pinned(pins, V6[KEPT], HashMap::try_from)?,
            ],
            v4: [
                pinned(pins, V4[BRIEF], HashMap::try_from)?,
                pinned(pins, V4[KEPT], HashMap::try_from)?,
            ],
            recent: pinned(pins, RECENT, Array::try_from)?,
            ended: Default::default(),
        })
    }

    /// Forgets the flows of pods that have left: they are with others now, and would come back together with their
    /// slots.
    pub(super) fn forget(&mut self, left: &Left) -> Result<(), Error> {
        let has_left = |protocol: u8, (pod, port_be): (Address, u16), vip, vip_port_be| {
            left.iter().any(|(service, backend)| {
                service.protocol == protocol
                    && (service.vip, service.port_be) == (vip, vip_port_be)
                    && (address(backend.ip()), backend.port().to_be()) == (pod, port_be)
            })
        };
        if left.iter().any(|(_, pod)| pod.is_ipv4()) {
            let is_past = |(key, known): &(ReverseKey4, ReverseValue4)| {
                let pod = (mapped(key.pod()), key.pod_port_be());
                has_left(key.protocol(), pod, mapped(known.vip()), known.port_be())
            };
            self.forget_v4(BRIEF, is_past)?;
            self.forget_v4(KEPT, is_past)?;
        }
        if left.iter().any(|(_, pod)| pod.is_ipv6()) {
            let is_past = |(key, known): &(ReverseKey, ReverseValue)| {
                let pod = (key.pod, key.pod_port_be);
                has_left(key.protocol as u8, pod, known.vip, known.port_be)
            };
            self.forget_v6(BRIEF, is_past)?;
            self.forget_v6(KEPT, is_past)?;
        }
        Ok(())
    }

    /// Forgets connections that are over: another pod may have got the next one of the same client's port, and has it
    /// still. Their last packets are looked for like those of any flow that nobody knows.
    pub(super) fn forget_ended(&mut self, which: Forget) -> Result<(), Error> {
        let (before, mut seen) =
            (std::mem::take(&mut self.ended), (BTreeSet::new(), BTreeSet::new()));
        self.forget_v4(BRIEF, |(key, known)| {
            known.client_port_be() == key.client_port_be()
                && is_due(*key, which, &before.0, &mut seen.0)
        })?;
        self.forget_v6(BRIEF, |(key, known)| {
            known.client_port_be == key.client_port_be
                && is_due(*key, which, &before.1, &mut seen.1)
        })?;
        self.ended = seen;
        Ok(())
    }

    fn forget_v4(
        &mut self,
        map: usize,
        is_past: impl FnMut(&(ReverseKey4, ReverseValue4)) -> bool,
    ) -> Result<(), Error> {
        let past: Vec<_> = self.v4[map].iter().filter_map(Result::ok).filter(is_past).collect();
        for (key, _) in past {
            remove(V4[map], &mut self.v4[map], &key)?;
            let line = RecentFlows::line(&key);
            let mut flows = self.recent.get(&line, 0).map_err(failed("read", RECENT))?;
            flows.forget(&key);
            self.recent.set(line, flows, 0).map_err(failed("write", RECENT))?;
        }
        Ok(())
    }

    fn forget_v6(
        &mut self,
        map: usize,
        is_past: impl FnMut(&(ReverseKey, ReverseValue)) -> bool,
    ) -> Result<(), Error> {
        let past: Vec<_> = self.v6[map].iter().filter_map(Result::ok).filter(is_past).collect();
        for (key, _) in past {
            remove(V6[map], &mut self.v6[map], &key)?;
        }
        Ok(())
    }
}

/// Whether a connection that is over is forgotten now. If not, it is noted for the next sweep.
fn is_due<K: Ord>(key: K, which: Forget, before: &BTreeSet<K>, seen: &mut BTreeSet<K>) -> bool {
    let is_due = which == Forget::All || before.contains(&key);
    seen.extend((!is_due).then_some(key));
    is_due
}

fn pinned<M>(
    pins: &Path,
    name: &'static str,
    convert: impl FnOnce(Map) -> Result<M, MapError>,
) -> Result<M, Error> {
    let opened = MapData::from_pin(pins.join(name)).and_then(Map::from_map_data);
    opened.and_then(convert).map_err(failed("open", name))
}
