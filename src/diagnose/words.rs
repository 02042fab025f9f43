//! What to say to a port so that its program answers (pure). None of it changes anything there.

use crate::observed::Protocol;
use crate::status::PortDetails;

/// A query for version.bind in the class CHAOS, which a server answers or refuses without asking another one.
const DNS: &[u8] = b"he\0\0\0\x01\0\0\0\0\0\0\x07version\x04bind\0\0\x10\0\x03";
/// A ClientHello of TLS 1.2 with two cipher suites (RFC 5246 7.4.1.2). An alert is an answer too.
const TLS: &[u8] = b"\x16\x03\x01\0\x2f\x01\0\0\x2b\x03\x03herald diagnose: are you there? \0\0\x04\xc0\x2b\xc0\x2f\x01\0";

/// `None` if that is not known; empty if the server speaks first.
pub fn words(port: &PortDetails) -> Option<Vec<u8>> {
    let words: &[u8] = match port.application.as_deref()? {
        "http" | "ipp" => b"HEAD / HTTP/1.0\r\nUser-Agent: herald-diagnose\r\n\r\n",
        "https" | "tls" => TLS,
        "ssh" | "ftp" | "imap" | "rfb" => b"",
        "redis" => b"PING\r\n",
        // SSLRequest
        "postgresql" => b"\0\0\0\x08\x04\xd2\x16\x2f",
        "mqtt" => b"\x10\x0c\0\x04MQTT\x04\x02\0\x05\0\0",
        "domain" if port.protocol == Some(Protocol::Udp) => DNS,
        "domain" => return Some([&[0, DNS.len() as u8], DNS].concat()),
        _ => return None,
    };
    Some(words.to_vec())
}
