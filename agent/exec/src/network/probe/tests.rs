#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::time::{Duration, Instant};

use qb_model::preflight::{Cell, Port, ProbeResult, Proto, Served, Size};

use super::ask::ask_until;
use super::*;

const AWAY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 61, 200));

fn ports() -> Vec<Port> {
    let port = |proto, port| Port { proto, port, service: "node service".to_owned() };
    vec![port(Proto::Tcp, 20_250), port(Proto::Udp, 18_472)]
}

fn home(n: u8) -> IpAddr {
    IpAddr::from([127, 0, 61, n])
}

/// Asks node `n` as if it were node `who`.
async fn heard(n: u8, who: u8, ports: &[(Proto, u16, Served)]) -> Cell {
    let ports =
        ports.iter().map(|(proto, port, how)| Asked { proto: *proto, port: *port, how: *how }).collect();
    let targets = [None, Some(Target { node: NodeId([who; 32]), address: home(n), ports })];
    let row =
        tokio::task::spawn_blocking(move || ask(Prober { address: AWAY, packet: 1_500 }, &targets).unwrap());
    let mut row = row.await.unwrap();
    assert_eq!(row[0], Cell::default());
    row.remove(1)
}

const BOTH: [(Proto, u16, Served); 2] =
    [(Proto::Tcp, 20_250, Served::Answers), (Proto::Udp, 18_472, Served::Answers)];

#[test]
fn the_codec_takes_its_own_bytes_only() {
    let answer = Answer { nonce: [7; NONCE], node: NodeId([9; 32]), clock_us: 1 << 50 };
    let (request, told) = (encode_request(&answer.nonce, 0), encode_answer(&answer));
    assert_eq!(request.len(), told.len(), "nobody is sent more than was asked with");
    assert_eq!(encode_request(&answer.nonce, 1_500).len(), 1_472);
    assert_eq!(decode_request(&request), Some(answer.nonce));
    assert_eq!(decode_answer(&told), Some(answer));
    assert_eq!(decode_request(&request[..request.len() - 1]), None);
    assert_eq!(decode_request(&request[1..]), None);
    assert_eq!(decode_request(&told), None);
    assert_eq!(decode_answer(&told[..ANSWER_BYTES - 1]), None);
    assert_eq!(decode_answer(&request), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responders_answer_hold_their_ports_and_let_go() {
    let (open, busy) = Responders::open(home(1), &ports(), NodeId([1; 32])).await;
    assert!(busy.is_empty(), "{busy:?}");
    let cell = heard(1, 1, &BOTH).await;
    assert!(cell.ports.iter().all(|result| matches!(result, ProbeResult::Ok { .. })), "{cell:?}");
    assert_eq!(cell.size, Some(Size { passed: 1_500, wanted: 1_500 }));
    assert_eq!((cell.sent, cell.back), (8, 8));
    // One clock: whatever it differs by is the way, or a machine that has much to do.
    assert!(cell.ahead_us.unwrap().unsigned_abs() < 5_000_000 && cell.rtt_us.is_some(), "{cell:?}");
    assert_eq!(heard(1, 2, &BOTH).await.ports, [ProbeResult::WrongAnswer, ProbeResult::WrongAnswer]);
    let (_none, busy) = Responders::open(home(1), &ports(), NodeId([1; 32])).await;
    assert_eq!(busy.len(), 2);
    drop(open);
    // Sockets close when their aborted tasks are dropped, which is soon but not at once.
    let closed =
        async { while heard(1, 1, &BOTH).await.ports != [ProbeResult::Refused, ProbeResult::Refused] {} };
    tokio::time::timeout(Duration::from_secs(20), closed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_does_not_answer_rightly_is_told_apart() {
    let at = |port| SocketAddr::new(home(2), port);
    let _silent = UdpSocket::bind(at(18_473)).unwrap();
    // It takes the connection and waits to be spoken to.
    let _waits = TcpListener::bind(at(20_251)).unwrap();
    let speaks = TcpListener::bind(at(20_252)).unwrap();
    std::thread::spawn(move || {
        use std::io::Write as _;
        for mut stream in speaks.incoming().flatten() {
            let _ = stream.write_all(b"SSH-2.0-other\r\n");
        }
    });
    let cell = heard(
        2,
        1,
        &[
            (Proto::Udp, 18_473, Served::Answers),
            (Proto::Tcp, 20_251, Served::Answers),
            (Proto::Tcp, 20_252, Served::Answers),
            (Proto::Tcp, 20_251, Served::Accepts),
            (Proto::Tcp, 20_253, Served::Accepts),
            (Proto::Udp, 18_474, Served::Nothing),
        ],
    )
    .await;
    assert!(matches!(cell.ports[3], ProbeResult::Ok { .. }), "{cell:?}");
    let rest: Vec<_> = [0, 1, 2, 4, 5].map(|n| cell.ports[n].clone()).into();
    let wrong = ProbeResult::WrongAnswer;
    assert_eq!(
        rest,
        [ProbeResult::Dropped, wrong.clone(), wrong, ProbeResult::Refused, ProbeResult::Unasked]
    );
    assert_eq!((cell.size, cell.ahead_us), (None, None));
}

/// A peer that floods harms what is said of it, and holds nobody up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_floods_is_done_with() {
    let flood = UdpSocket::bind(SocketAddr::new(home(3), 18_472)).unwrap();
    std::thread::spawn(move || {
        let mut request = [0; PACKET];
        while let Ok((_, from)) = flood.recv_from(&mut request) {
            for _ in 0..5_000 {
                let _ = flood.send_to(&[7; 100], from);
            }
        }
    });
    let (_open, busy) = Responders::open(home(4), &ports(), NodeId([4; 32])).await;
    assert!(busy.is_empty());
    let target = |n: u8| {
        let ports = BOTH.iter().map(|(proto, port, how)| Asked { proto: *proto, port: *port, how: *how });
        Some(Target { node: NodeId([n; 32]), address: home(n), ports: ports.skip(1).collect() })
    };
    let targets = [target(3), target(4)];
    let row =
        tokio::task::spawn_blocking(move || ask(Prober { address: AWAY, packet: 1_500 }, &targets).unwrap());
    let row = row.await.unwrap();
    assert!(!matches!(row[0].ports[0], ProbeResult::Ok { .. }), "{row:?}");
    assert!(matches!(row[1].ports[0], ProbeResult::Ok { .. }), "{row:?}");
}

/// A peer that answers slowly on purpose would be asked again and again, and the row come when nobody waits for it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_takes_its_time_holds_nobody_up() {
    let slow = UdpSocket::bind(SocketAddr::new(home(5), 18_472)).unwrap();
    std::thread::spawn(move || {
        let mut request = [0; PACKET];
        while let Ok((read, from)) = slow.recv_from(&mut request) {
            let Some(nonce) = decode_request(&request[..read]) else { continue };
            // The fault itself: just before it would be given up.
            std::thread::sleep(Duration::from_millis(250));
            let answer = Answer { nonce, node: NodeId([5; 32]), clock_us: 0 };
            let _ = slow.send_to(&encode_answer(&answer), from);
        }
    });
    let (_open, busy) = Responders::open(home(6), &ports(), NodeId([6; 32])).await;
    assert!(busy.is_empty());
    let asked = Asked { proto: Proto::Udp, port: 18_472, how: Served::Answers };
    let target = |n: u8| Some(Target { node: NodeId([n; 32]), address: home(n), ports: vec![asked] });
    let targets = [target(5), target(6)];
    let begun = Instant::now();
    let row = tokio::task::spawn_blocking(move || {
        ask_until(Prober { address: AWAY, packet: 1_500 }, &targets, begun + Duration::from_secs(1)).unwrap()
    });
    let row = row.await.unwrap();
    // Without an end it has nine answers to give, a quarter of a second each, and is looked at five times.
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    assert!(matches!(row[1].ports[0], ProbeResult::Ok { .. }), "what is known is told: {row:?}");
}
