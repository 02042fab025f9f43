//! Questions to the kernel by rtnetlink(7) (edge): one request, all of its answers.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Octets of `struct nlmsghdr`.
const HEADER: usize = 16;
/// Octets of `struct ifinfomsg`: family and kind of device, index, flags and their mask.
const LINK_HEADER: usize = 16;
/// The kernel puts no more into one datagram of an answer (`NLMSG_GOODSIZE`, and 32 KiB for dumps).
const ROOM: usize = 64 << 10;

/// The index of an interface in this thread's network namespace.
pub(super) fn index(interface: &str) -> io::Result<u32> {
    let name = CString::new(interface)?;
    // SAFETY: a terminated string that outlives the call.
    match unsafe { libc::if_nametoindex(name.as_ptr()) } {
        0 => Err(io::Error::last_os_error()),
        index => Ok(index),
    }
}

/// All interfaces of this thread's network namespace: index and name.
pub(super) fn interfaces() -> io::Result<Vec<(u32, String)>> {
    let named =
        |(index, link): (u32, Vec<u8>)| Some((index, text(attribute(&link, libc::IFLA_IFNAME)?)?));
    Ok(links()?.into_iter().filter_map(named).collect())
}

/// The same with all their attributes.
pub(super) fn links() -> io::Result<Vec<(u32, Vec<u8>)>> {
    let answers = ask(libc::RTM_GETLINK, libc::NLM_F_DUMP, &[0; LINK_HEADER])?;
    let read = |(_, body): (u16, Vec<u8>)| {
        let index = u32::from_ne_bytes(body.get(4..8)?.try_into().ok()?);
        Some((index, body.get(LINK_HEADER..)?.to_vec()))
    };
    Ok(answers.into_iter().filter_map(read).collect())
}

/// The attributes of an interface (linux/if_link.h).
pub(super) fn link(interface: &str) -> io::Result<Vec<u8>> {
    let mut body = [0_u8; LINK_HEADER];
    body[4..8].copy_from_slice(&index(interface)?.to_ne_bytes());
    let answers = ask(libc::RTM_GETLINK, 0, &body)?;
    let link = answers.into_iter().find(|(kind, _)| *kind == libc::RTM_NEWLINK);
    let attributes = link.and_then(|(_, body)| Some(body.get(LINK_HEADER..)?.to_vec()));
    attributes.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Sends a request of a kind, `body` behind its header, and returns the bodies of all answers with
/// their kinds. With `NLM_F_DUMP` among the flags there may be many, else there is one.
pub(super) fn ask(kind: u16, flags: i32, body: &[u8]) -> io::Result<Vec<(u16, Vec<u8>)>> {
    let is_dump = flags & libc::NLM_F_DUMP == libc::NLM_F_DUMP;
    let mut request = ((HEADER + body.len()) as u32).to_ne_bytes().to_vec();
    request.extend(kind.to_ne_bytes());
    request.extend(((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes());
    // The sequence number and the port, which the kernel fills in.
    request.extend([1_u32.to_ne_bytes(), 0_u32.to_ne_bytes()].concat());
    request.extend(body);
    let socket = socket()?;
    // SAFETY: the request is read within its own size.
    let sent = unsafe { libc::send(socket.as_raw_fd(), request.as_ptr().cast(), request.len(), 0) };
    if sent < 0 {
        return Err(io::Error::last_os_error());
    }
    let mut answers = Vec::new();
    loop {
        // The kernel has answered before `send` returned, and continues a dump within `recv`, so that
        // nothing is waited for.
        let datagram = receive(&socket)?;
        for (kind, body) in messages(&datagram) {
            match i32::from(kind) {
                libc::NLMSG_DONE => return Ok(answers),
                libc::NLMSG_ERROR => match refusal(body) {
                    0 => return Ok(answers),
                    code => return Err(io::Error::from_raw_os_error(-code)),
                },
                _ => answers.push((kind, body.to_vec())),
            }
        }
        if !is_dump {
            return Ok(answers);
        }
    }
}

/// A socket that gets the notifications of a group (`enum rtnetlink_groups`).
pub(super) fn listen(group: libc::c_uint) -> io::Result<OwnedFd> {
    let socket = socket()?;
    // SAFETY: an all-zero address is a valid value.
    let mut address: libc::sockaddr_nl = unsafe { std::mem::zeroed() };
    address.nl_family = libc::AF_NETLINK as u16;
    // The lower groups have a bit each.
    address.nl_groups = 1 << (group - 1);
    // SAFETY: reads an address of the size that it is told.
    let bound = unsafe {
        let size = size_of::<libc::sockaddr_nl>() as u32;
        libc::bind(socket.as_raw_fd(), (&raw const address).cast(), size)
    };
    if bound < 0 { Err(io::Error::last_os_error()) } else { Ok(socket) }
}

/// A datagram that is there already.
pub(super) fn receive(socket: &OwnedFd) -> io::Result<Vec<u8>> {
    let mut datagram = vec![0_u8; ROOM];
    // SAFETY: the answer is written within its own size.
    let length = unsafe {
        let room = datagram.len();
        libc::recv(socket.as_raw_fd(), datagram.as_mut_ptr().cast(), room, libc::MSG_DONTWAIT)
    };
    datagram.truncate(usize::try_from(length).map_err(|_| io::Error::last_os_error())?);
    Ok(datagram)
}

fn socket() -> io::Result<OwnedFd> {
    // SAFETY: takes three numbers.
    let socket = unsafe {
        libc::socket(libc::AF_NETLINK, libc::SOCK_RAW | libc::SOCK_CLOEXEC, libc::NETLINK_ROUTE)
    };
    if socket < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just made it for us.
    Ok(unsafe { OwnedFd::from_raw_fd(socket) })
}

/// The code of `struct nlmsgerr`: zero, or an error's number below it.
fn refusal(body: &[u8]) -> i32 {
    body.first_chunk().map_or(0, |code| i32::from_ne_bytes(*code))
}

/// The messages of a datagram: kind and body.
pub(super) fn messages(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*bytes.first_chunk()?) as usize;
        let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
        let body = bytes.get(HEADER..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, body))
    })
}

/// The attributes of a message (`struct rtattr`), each padded to four octets.
pub(super) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let header: [u8; 4] = bytes.get(..4)?.try_into().ok()?;
        let length = usize::from(u16::from_ne_bytes([header[0], header[1]]));
        // The highest bits say that a value is nested, or in network order.
        let kind = u16::from_ne_bytes([header[2], header[3]]) & 0x3fff;
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, value))
    })
}

/// The value of one attribute.
pub(super) fn attribute(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find_map(|(kind, value)| (kind == wanted).then_some(value))
}

/// A name as attributes have it: terminated by a zero.
pub(super) fn text(value: &[u8]) -> Option<String> {
    let name = value.strip_suffix(&[0]).unwrap_or(value);
    std::str::from_utf8(name).ok().filter(|name| !name.is_empty()).map(str::to_owned)
}

/// Adds an attribute to a request.
pub(super) fn push(body: &mut Vec<u8>, kind: u16, value: &[u8]) {
    body.extend(((4 + value.len()) as u16).to_ne_bytes());
    body.extend(kind.to_ne_bytes());
    body.extend(value);
    body.resize(body.len().next_multiple_of(4), 0);
}
