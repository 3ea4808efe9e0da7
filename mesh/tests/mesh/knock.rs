//! Strangers at the knock port.

use std::net::SocketAddr;

use bytes::Bytes;
use qb_mesh::limits::{KNOCK_BODY, KNOCK_BURST, KNOCKS};
use qb_mesh::{KnockError, Lane, MeshError, RequestError};
use qb_model::NodeId;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpSocket, TcpStream};

use crate::support::{Node, PATIENCE, kind, request, soon};

/// Whether the other side has neither spoken nor hung up.
fn waits(socket: &TcpStream) -> bool {
    socket.try_read(&mut [0]).is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stranger_can_knock_and_is_told_much_for_little() {
    let (member, stranger) = (Node::start(170).await, Node::start(171).await);
    let address = member.mesh.knock_address().expect("a knock port");
    for expect in [None, Some(member.id())] {
        let (node, mut talk) = stranger.mesh.knock(address, expect).await.expect("a talk");
        assert_eq!(node, member.id());
        assert_eq!(talk.recv().await.expect("a challenge"), Bytes::from("challenge"));
        let large = Bytes::from(vec![0; KNOCK_BODY + 1]);
        assert!(matches!(talk.send(large).await, Err(KnockError::TooLarge { .. })));
        talk.send(Bytes::from(vec![9; KNOCK_BODY])).await.expect("sent");
        let admit = talk.recv().await.expect("the answer");
        assert_eq!(admit.len(), 3 << 20);
        assert!(admit.iter().all(|byte| *byte == 9));
        assert!(matches!(talk.recv().await, Err(KnockError::Closed(_))));
    }
    assert_eq!(*member.seen.knocks.lock().expect("a lock"), [stranger.id(); 2]);
    assert!(member.mesh.connected().is_empty());
    assert!(member.seen.events.borrow().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_than_expected_is_an_error() {
    let (member, stranger) = (Node::start(172).await, Node::start(173).await);
    let address = member.mesh.knock_address().expect("a knock port");
    let got = stranger.mesh.knock(address, Some(NodeId([1; 32]))).await;
    assert!(matches!(got, Err(MeshError::Knock { .. })), "{:?}", got.map(|_| ()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_knock_port_speaks_nothing_else() {
    let (member, stranger) = (Node::start(174).await, Node::start(175).await);
    let knock = member.mesh.knock_address().expect("a knock port");
    // Even a member gets no lane there.
    let all = [member.id(), stranger.id()];
    member.mesh.set_roster(all.into());
    stranger.mesh.set_roster(all.into());
    stranger.mesh.learn_addresses(member.id(), vec![knock]);
    let got = request(&stranger.mesh, member.id(), Lane::Control, kind::ECHO, Bytes::new(), PATIENCE).await;
    assert!(matches!(got, Err(RequestError::NotConnected { .. })), "{got:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_knocks_too_often_is_hung_up_on() {
    let member = Node::start(176).await;
    let address = member.mesh.knock_address().expect("a knock port");
    let mut all = Vec::new();
    for _ in 0..4 * KNOCK_BURST {
        all.push(TcpStream::connect(address).await.expect("the port is open"));
    }
    // Silence says nothing until the member has got round to them.
    let turned_away = async {
        while all.iter().filter(|socket| !waits(socket)).count() < 2 * KNOCK_BURST as usize {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    soon("the refusals", turned_away).await;
    let mut open = Vec::new();
    let mut refused = 0;
    for mut socket in all {
        let mut byte = [0];
        // Who is let in hears the first byte of a handshake only after speaking; who is refused
        // is hung up on at once.
        let end = socket.read(&mut byte);
        match tokio::time::timeout(std::time::Duration::from_millis(100), end).await {
            Ok(Ok(0) | Err(_)) => refused += 1,
            _ => open.push(socket),
        }
    }
    assert!(refused >= 2 * KNOCK_BURST, "{refused} refused");
    assert!(open.len() >= KNOCK_BURST as usize, "{} let in", open.len());
    // A silent one is not kept either.
    let mut socket = open.swap_remove(0);
    let mut rest = Vec::new();
    let _ = soon("the end of a silent knock", socket.read_to_end(&mut rest)).await;
}

/// Four subnets knock ten thousand times and say nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_from_four_subnets_leaves_room_for_others() {
    let (member, stranger) = (Node::start(177).await, Node::start(178).await);
    let address = member.mesh.knock_address().expect("a knock port");
    let mut open: Vec<TcpStream> = Vec::new();
    for n in 0..10_000u16 {
        let source = SocketAddr::from(([127, 20 + (n % 4) as u8, 0, 1 + (n / 4 % 250) as u8], 0));
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(source).expect("every address of the loopback network is there");
        open.push(socket.connect(address).await.expect("the port is open"));
        // Who is turned away is hung up on once it is accepted: no more than the table holds are ever kept.
        if n % 500 == 499 {
            let kept = async {
                while open.len() > KNOCKS {
                    open.retain(waits);
                    tokio::time::sleep(std::time::Duration::from_millis(5)).await;
                }
            };
            soon("the end of those that were turned away", kept).await;
        }
        if n == 9_000 {
            let (node, mut talk) = stranger.mesh.knock(address, None).await.expect("let in");
            assert_eq!(node, member.id());
            assert_eq!(talk.recv().await.expect("a challenge"), Bytes::from("challenge"));
        }
    }
}
