//! Nodes that are containers on one host, as in kind and k3d: their interface is a veth that nobody
//! has prepared for native XDP, and frames between them have unfinished checksums. Everything
//! is answered.

use herald_testbed::beside::serving;
use herald_testbed::client::{Transport, download, upload};
use herald_testbed::e2e::in_lab;
use herald_testbed::lab::addresses::{CLIENTS, nodes};
use herald_testbed::scenario::service;

const BULK: usize = 4 << 20;

#[test]
fn nodes_in_containers_serve_at_tc() -> anyhow::Result<()> {
    in_lab(|scenario| {
        scenario.lab.leave_ports_unprepared()?;
        scenario.start_all(&[])?;
        for node in nodes() {
            for row in scenario.status(&node)?.datapath {
                assert_eq!((&*row.mode, row.reason), ("tc", None));
            }
        }
        scenario.put_all_manifests()?;
        for (vip, _) in scenario.served()? {
            assert_eq!(serving(scenario, vip)?, ["n1", "n2", "n3"]);
            let server = service(vip, Transport::Tcp);
            for client in CLIENTS {
                let client = scenario.lab.netns(client)?;
                client.inside(|| upload(server, BULK).and_then(|()| download(server, BULK)))?;
            }
        }
        Ok(())
    })
}
