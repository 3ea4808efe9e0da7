//! Instances behind a load balancer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::postgres::Postgres;
use crate::program::{Program, own_address};

pub(crate) struct Service {
    pub(crate) database: Arc<Postgres>,
    pub(crate) instances: Vec<Program>,
    pub(crate) balancer: Arc<Balancer>,
    pub(crate) url: String,
    /// A client of the balancer.
    pub(crate) stranger: Client,
}

/// Passes connections on to the instances in turn, and skips those that refuse.
pub(crate) struct Balancer {
    /// The addresses that get new connections.
    pub(crate) backends: Mutex<Vec<String>>,
    turn: AtomicUsize,
    connections: Mutex<Vec<JoinHandle<()>>>,
}

impl Balancer {
    async fn pass_on(self: Arc<Self>, mut near: TcpStream) {
        let mut backends = self.backends.lock().unwrap().clone();
        let turn = self.turn.fetch_add(1, Ordering::SeqCst) % backends.len();
        backends.rotate_left(turn);
        for backend in backends {
            if let Ok(mut far) = TcpStream::connect(backend).await {
                // Either end may die.
                let _ = (
                    near.set_nodelay(true),
                    far.set_nodelay(true),
                    tokio::io::copy_bidirectional(&mut near, &mut far).await,
                );
                return;
            }
        }
    }

    /// Cuts every `nth` connection.
    pub(crate) fn cut(&self, nth: usize) {
        let mut connections = self.connections.lock().unwrap();
        connections.retain(|connection| !connection.is_finished());
        connections.iter().step_by(nth).for_each(JoinHandle::abort);
    }
}

impl Service {
    /// Starts all instances at once on an empty database.
    pub(crate) async fn start(count: usize, options: &str) -> Self {
        let (database, address) = (Arc::new(Postgres::start()), own_address());
        let (url, options) = (format!("http://{address}"), format!("signup = \"open\"\n{options}"));
        let start = |_| {
            let mut instance = Program::on(Some(Arc::clone(&database)));
            (instance.url, instance.stranger) =
                (url.clone(), Client::stranger_as(&instance.listen, &address));
            instance.started(&options)
        };
        let instances = futures::future::join_all((0..count).map(start)).await;
        assert!(instances.iter().all(|instance| instance.key == instances[0].key), "one key");
        let backends = Mutex::new(instances.iter().map(|instance| instance.listen.clone()).collect());
        let balancer =
            Arc::new(Balancer { backends, turn: AtomicUsize::new(0), connections: Mutex::default() });
        let (listener, shared) = (TcpListener::bind(&address).await.unwrap(), Arc::clone(&balancer));
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                shared.connections.lock().unwrap().push(tokio::spawn(Arc::clone(&shared).pass_on(near)));
            }
        });
        Self { database, instances, balancer, url, stranger: Client::stranger(&address) }
    }

    /// Sends new connections to one instance only.
    pub(crate) fn route_to(&self, instance: usize) {
        *self.balancer.backends.lock().unwrap() = vec![self.instances[instance].listen.clone()];
    }
}
