//! Hands a frame to this node as if it had come by the cable (edge): no switch sends one back to where it came from.
//!
//! Nothing is attached. The kernel runs a program of five instructions on the frame (BPF_PROG_TEST_RUN), which gives a
//! copy to the interface. Programs at tc see that copy; those in the driver do not.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use crate::link::bpf;

// linux/bpf.h
const BPF_PROG_LOAD: libc::c_int = 5;
const BPF_PROG_TEST_RUN: libc::c_int = 10;
const BPF_PROG_TYPE_SCHED_CLS: u64 = 3;
const BPF_FUNC_CLONE_REDIRECT: u32 = 13;
const BPF_F_INGRESS: u32 = 1;

/// The way into one interface.
#[derive(Debug)]
pub struct Injector(OwnedFd);

impl Injector {
    /// For the interface with this index.
    ///
    /// # Errors
    /// The kernel's refusal: it takes CAP_BPF and CAP_NET_ADMIN.
    pub fn new(ifindex: u32) -> io::Result<Self> {
        // Fields of 32 bits in pairs, on a little-endian machine.
        let pair = |low: u64, high: u32| low | u64::from(high) << 32;
        let set = |register: u64, value| pair(0xb7 | register << 8, value);
        let (call, exit) = (pair(0x85, BPF_FUNC_CLONE_REDIRECT), 0x95);
        let program = [set(2, ifindex), set(3, BPF_F_INGRESS), call, set(0, 0), exit];
        let kind = pair(BPF_PROG_TYPE_SCHED_CLS, program.len() as u32);
        let fd = bpf(
            BPF_PROG_LOAD,
            &mut [kind, program.as_ptr() as u64, c"Apache-2.0".as_ptr() as u64],
        )?;
        // SAFETY: the kernel has just made this descriptor, and nobody else has it.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd as libc::c_int) }))
    }

    /// The interface receives the frame.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn inject(&self, frame: &[u8]) -> io::Result<()> {
        // The kernel writes results into later fields.
        let mut attributes = [0_u64; 8];
        attributes[..3].copy_from_slice(&[
            self.0.as_raw_fd() as u64,
            frame.len() as u64,
            frame.as_ptr() as u64,
        ]);
        bpf(BPF_PROG_TEST_RUN, &mut attributes).map(drop)
    }
}
