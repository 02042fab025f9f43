//! Whether raft could write to its state directory (edge). It writes nothing while all is well, so a full disk would
//! show only when a node fails.

use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// The largest state, which is written beside the one before it.
const ROOM: u64 = 4 << 20;

/// What is wrong with the directory, if anything. Writes nothing.
pub(crate) fn fault(directory: &Path) -> Option<String> {
    let words = match room(directory) {
        Ok(free) if free >= ROOM => return None,
        Ok(free) => format!("its disk has {} KiB left", free >> 10),
        Err(error) => error.to_string(),
    };
    Some(format!("{}: {words}", directory.display()))
}

/// How many bytes a new file could have.
#[expect(unsafe_code, reason = "edge: calls of the kernel")]
fn room(directory: &Path) -> io::Result<u64> {
    let path = CString::new(directory.as_os_str().as_bytes())?;
    let mut disk = MaybeUninit::uninit();
    // SAFETY: both values outlive the calls, and `statvfs` fills its own if it succeeds.
    let disk = unsafe {
        if libc::access(path.as_ptr(), libc::W_OK) != 0
            || libc::statvfs(path.as_ptr(), disk.as_mut_ptr()) != 0
        {
            return Err(io::Error::last_os_error());
        }
        disk.assume_init()
    };
    // Some file systems do not count files, and one in memory may not count blocks.
    if disk.f_files > 0 && disk.f_favail == 0 {
        return Err(io::Error::other("its disk has no inodes left"));
    }
    Ok(if disk.f_blocks == 0 { u64::MAX } else { disk.f_bavail.saturating_mul(disk.f_frsize) })
}
