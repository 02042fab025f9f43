//! The faults of nodes: processes that end and stall, disks and power that are lost, nodes that
//! the source drops, links that are cut.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use herald_leader_election::NodeName;
use herald_leader_election::Request;
use herald_leader_election::raft::image::Image;

use super::{Event, Kernel, MS, Wall, World, disk};

impl World {
    /// Ends the process; the kernel goes on answering.
    pub fn kill(&mut self, node: usize) {
        // What the disk was about to write is there, or is not.
        let survives = self.rng.chance(50);
        let node = &mut self.nodes[node];
        node.core = None;
        node.view = None;
        node.pending.clear();
        node.process += 1;
        let under_way = std::mem::take(&mut node.under_way);
        for action in std::mem::take(&mut node.unwritten).drain(..under_way) {
            if survives {
                disk::write(&mut node.disk, action);
            }
        }
        node.written = 0;
    }

    /// Ends the process and empties its state directory; the kernel goes on answering.
    pub fn lose_disk(&mut self, node: usize) {
        self.kill(node);
        self.nodes[node].disk = Image::default();
    }

    /// Changes which nodes the source lists; every running node learns of it.
    pub fn list(&mut self, listed: BTreeSet<NodeName>) {
        self.listed = listed;
        self.listed_throughout = false;
        let unused = SocketAddr::from((Ipv4Addr::LOCALHOST, 1));
        let nodes: BTreeMap<NodeName, SocketAddr> =
            self.listed.iter().map(|node| (node.clone(), unused)).collect();
        for node in 0..self.nodes.len() {
            self.input(node, Request::Nodes(nodes.clone()));
        }
    }

    /// Ends process and kernel for good.
    pub fn cut_power(&mut self, node: usize) {
        self.kill(node);
        self.nodes[node].kernel = Kernel::default();
    }

    pub fn start(&mut self, node: usize, after: Wall) {
        self.after(after, Event::Start(node));
    }

    /// Ends process and kernel, and the clock starts anew.
    pub fn reboot(&mut self, node: usize, after: Wall) {
        self.kill(node);
        let now = self.now;
        let boot_offset = self.rng.range(1, 1000) * MS;
        let rebooted = &mut self.nodes[node];
        rebooted.kernel = Kernel::default();
        (rebooted.booted, rebooted.boot_offset) = (now, boot_offset);
        self.start(node, after);
    }

    /// Stops the process for a time, as SIGSTOP does.
    pub fn freeze(&mut self, node: usize, time: Wall) {
        let until = self.now + time;
        self.nodes[node].busy_until = self.nodes[node].busy_until.max(until);
    }

    /// Stops the machine with its clock, as a hypervisor does. It may answer for one more `ttl` after that.
    pub fn pause(&mut self, node: usize, time: Wall, ttl: Wall) {
        if self.can_act(node) {
            self.freeze(node, time);
            let paused = &mut self.nodes[node].paused;
            *paused = (paused.0 + time, self.now + time + ttl);
        }
    }

    pub fn isolate(&mut self, node: usize) {
        for other in 0..self.nodes.len() {
            self.cut.extend([(node, other), (other, node)]);
        }
    }
}
