//! The packets that are sent from inside the pod network: a question to the DNS, and a ping. Pure.

use std::net::Ipv4Addr;

/// The name that every cluster's DNS knows: the API's own Service. qb passes the domain to kubeadm.
const NAME: &str = "kubernetes.default.svc.cluster.local";
/// Bytes of the header of a DNS message.
const DNS_HEADER: usize = 12;
/// Type and code of a ping, and of its answer.
const PING: u8 = 8;
const PONG: u8 = 0;
/// Bytes of an IP header without options.
const IP_HEADER: usize = 20;
/// Bytes of the header of a ping.
const PING_HEADER: usize = 8;
/// Bytes of an answer.
pub(super) const PACKET: usize = 1500;

/// Asks for the IPv4 address of [`NAME`].
pub(super) fn dns_question(id: u16) -> Vec<u8> {
    let mut packet = id.to_be_bytes().to_vec();
    // Flags: recursion desired. Then one question, and nothing else.
    packet.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in NAME.split('.') {
        // The name is a constant: its labels have less than 64 bytes.
        packet.push(label.len() as u8);
        packet.extend(label.as_bytes());
    }
    // End of the name, type A, class IN.
    packet.extend([0, 0, 1, 0, 1]);
    packet
}

/// Whether this is an answer to that question that has an address.
pub(super) fn is_dns_answer(id: u16, packet: &[u8]) -> bool {
    let Some(header) = packet.first_chunk::<DNS_HEADER>() else { return false };
    let is_answer = header[..2] == id.to_be_bytes() && header[2] & 0x80 != 0;
    let (error, answers) = (header[3] & 0x0f, u16::from_be_bytes([header[6], header[7]]));
    is_answer && error == 0 && answers > 0
}

/// The same question for TCP, padded so that it fills several packets.
pub(super) fn long_dns_question() -> Vec<u8> {
    const PADDING: u16 = 4_000;
    let mut message = dns_question(1);
    // One additional record of type OPT, with the option 12 (RFC 7830).
    message[DNS_HEADER - 1] = 1;
    message.extend([0, 0, 41, 16, 0, 0, 0, 0, 0]);
    message.extend([PADDING + 4, 12, PADDING].map(u16::to_be_bytes).as_flattened());
    message.resize(message.len() + usize::from(PADDING), 0);
    [&(message.len() as u16).to_be_bytes()[..], &message].concat()
}

/// A ping in an IP packet of at least this many bytes.
pub(super) fn ping(id: u16, bytes: usize) -> Vec<u8> {
    let [high, low] = id.to_be_bytes();
    let mut packet = vec![PING, 0, 0, 0, high, low, 0, 1];
    let sum: u32 = packet.chunks(2).map(|pair| u32::from(pair[0]) << 8 | u32::from(pair[1])).sum();
    // The sum of four words: its upper half is at most 3.
    let sum = !((sum & 0xffff) + (sum >> 16)) as u16;
    packet[2..4].copy_from_slice(&sum.to_be_bytes());
    // Zeros do not change the sum.
    packet.resize(bytes.saturating_sub(IP_HEADER).max(PING_HEADER), 0);
    packet
}

/// Who answered a ping, from an IP packet as a raw socket receives it.
pub(super) fn who_answers(id: u16, packet: &[u8]) -> Option<Ipv4Addr> {
    let header = usize::from(packet.first()? & 0x0f) * 4;
    let source = <[u8; 4]>::try_from(packet.get(12..16)?).ok()?;
    let ping = packet.get(header..)?.first_chunk::<PING_HEADER>()?;
    (ping[0] == PONG && ping[4..6] == id.to_be_bytes()).then(|| source.into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_an_answer_with_an_address_counts() {
        let question = dns_question(0x0102);
        assert_eq!(question.len(), DNS_HEADER + NAME.len() + 2 + 4);
        assert_eq!(question[..14], [1, 2, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 10, b'k']);
        for (flags, answers, id, expected) in [
            ([0x85, 0x80], 1, 0x0102, true),
            ([0x85, 0x80], 0, 0x0102, false),
            // NXDOMAIN, SERVFAIL.
            ([0x85, 0x83], 0, 0x0102, false),
            ([0x81, 0x82], 1, 0x0102, false),
            // A question, and the answer to another one.
            ([0x01, 0x00], 1, 0x0102, false),
            ([0x85, 0x80], 1, 0x0103, false),
        ] {
            let mut packet = question.clone();
            packet[2..4].copy_from_slice(&flags);
            packet[7] = answers;
            assert_eq!(is_dns_answer(id, &packet), expected, "{flags:x?} {answers} {id:x}");
        }
        assert!(!is_dns_answer(0x0102, &[1, 2, 0x85]));
    }

    #[test]
    fn pings_have_a_valid_sum_and_answers_name_their_sender() {
        let sent = ping(0xabcd, 1450);
        assert_eq!((sent.len(), ping(1, 0).len()), (1430, PING_HEADER));
        let words: u32 = sent.chunks(2).map(|w| u32::from(u16::from_be_bytes([w[0], w[1]]))).sum();
        assert_eq!((words & 0xffff) + (words >> 16), 0xffff);
        let mut packet = vec![0x45; 20];
        packet[12..16].copy_from_slice(&[10, 244, 3, 7]);
        packet.extend([PONG, 0, 0, 0, 0xab, 0xcd, 0, 1]);
        assert_eq!(who_answers(0xabcd, &packet), Some(Ipv4Addr::new(10, 244, 3, 7)));
        assert_eq!(who_answers(0xabce, &packet), None, "an answer to somebody else");
        packet[20] = 3;
        assert_eq!(who_answers(0xabcd, &packet), None, "unreachable");
        for end in 0..28 {
            assert_eq!(who_answers(0xabcd, &packet[..end]), None);
        }
    }
}
