//! The calls of bpf(2) that aya has not (edge): detaching a pinned link at once, and asking who is
//! attached to an interface.
//!
//! To remove a link's pin would detach it too, but some time later (kernel/bpf/inode.c frees the
//! inode after a grace period), while the next program waits for the interface.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// linux/bpf.h, `enum bpf_cmd`.
const BPF_OBJ_GET: libc::c_int = 7;
const BPF_PROG_QUERY: libc::c_int = 16;
const BPF_LINK_DETACH: libc::c_int = 34;
/// Programs that one hook takes at most (`BPF_MPROG_MAX`, linux/bpf_mprog.h).
const MOST: usize = 64;

/// The part of `union bpf_attr` that BPF_OBJ_GET reads.
#[repr(C)]
struct Pinned {
    path: u64,
    descriptor: u32,
    flags: u32,
}

/// The part of `union bpf_attr` that BPF_PROG_QUERY reads and writes.
#[repr(C)]
struct Query {
    ifindex: u32,
    attach_type: u32,
    query_flags: u32,
    attach_flags: u32,
    programs: u64,
    count: u32,
    padding: u32,
    program_flags: u64,
    links: u64,
    link_flags: u64,
    revision: u64,
}

/// Detaches what is pinned there, if that is a link; the pin stays.
pub(crate) fn detach(pin: &Path) {
    let Ok(path) = CString::new(pin.as_os_str().as_bytes()) else { return };
    let mut pinned = Pinned { path: path.as_ptr() as u64, descriptor: 0, flags: 0 };
    let descriptor = bpf(BPF_OBJ_GET, &mut pinned).ok().and_then(|it| i32::try_from(it).ok());
    let Some(descriptor) = descriptor else { return };
    // SAFETY: the kernel has just made it for us.
    let link = unsafe { OwnedFd::from_raw_fd(descriptor) };
    // A link whose interface is gone is detached already; nothing to do about any other refusal,
    // which the next attachment meets and reports.
    let _ = bpf(BPF_LINK_DETACH, &mut link.as_raw_fd());
}

/// The tcx programs at one side of an interface in the order in which they run: each one's number, and
/// its link's, which is 0 for a program attached without a link. `None` if the kernel has no tcx.
pub(crate) fn tcx(ifindex: u32, attach_type: u32) -> io::Result<Option<Vec<(u32, u32)>>> {
    let (mut programs, mut links) = ([0_u32; MOST], [0_u32; MOST]);
    let mut query = Query {
        ifindex,
        attach_type,
        query_flags: 0,
        attach_flags: 0,
        programs: programs.as_mut_ptr() as u64,
        count: MOST as u32,
        padding: 0,
        program_flags: 0,
        links: links.as_mut_ptr() as u64,
        link_flags: 0,
        revision: 0,
    };
    match bpf(BPF_PROG_QUERY, &mut query) {
        Ok(_) => {
            let count = query.count as usize;
            Ok(Some(programs.into_iter().zip(links).take(count).collect()))
        }
        // An attach type that the kernel does not know.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(None),
        // Nothing was ever attached there.
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(Some(Vec::new())),
        Err(error) => Err(error),
    }
}

pub(crate) fn bpf<T>(command: libc::c_int, attributes: &mut T) -> io::Result<i64> {
    // SAFETY: the kernel reads and writes `size_of::<T>()` octets of a value without padding, and
    // takes the rest of its union as zero; what its pointers point to outlives the call and is as
    // long as the value says.
    let result = unsafe {
        libc::syscall(libc::SYS_bpf, command, std::ptr::from_mut(attributes), size_of::<T>())
    };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
