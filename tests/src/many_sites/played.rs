//! A played site: a [`Machine`] behind a real link to the relay. It answers the fleet's exchange, and has no views.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use qb_link::fleet::SyncRequest;
use qb_link::{
    Admission, DialConfig, Hints, RosterEntry, Source, Stream, Uplink, UplinkConfig, UplinkHandle,
};
use qb_model::fleet::sync::{Offer, Want};
use qb_model::plan::fleet::Observed;
use qb_model::statement::SignedBytes;
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Millis, Nonce, PublicKey};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use super::attacker::Attacker;
use super::machine::{Machine, order_of};
use super::{Member, lock};
use crate::signing::{Signatory, now};

/// What all played sites share.
pub(super) struct Network {
    pub(super) runtime: Handle,
    pub(super) dial: DialConfig,
    pub(super) relay: PublicKey,
    pub(super) attacker: Arc<Attacker>,
    /// Limits how many sites compute at once, so that the links of the others stay alive.
    pub(super) cores: Semaphore,
}

struct Shared {
    network: Arc<Network>,
    machine: Mutex<Machine>,
    link: Mutex<Option<(UplinkHandle, JoinHandle<()>)>>,
    /// The first error of the state machine or the planner.
    error: Mutex<Option<String>>,
}

/// A played site.
pub(super) struct Played {
    shared: Arc<Shared>,
    /// The fleet orders in its audit log, and the number of the last record that was read for them.
    applied: (Vec<u64>, u64),
}

impl Played {
    /// A site that is offline.
    pub(super) fn new(machine: Machine, network: Arc<Network>) -> Self {
        let shared =
            Shared { network, machine: Mutex::new(machine), link: Mutex::default(), error: Mutex::default() };
        Self { shared: Arc::new(shared), applied: (Vec::new(), 0) }
    }
}

impl Shared {
    /// Changes the machine, and notifies the relay as an agent does.
    fn change<T>(&self, work: impl FnOnce(&mut Machine) -> Result<T>) -> Result<T> {
        let mut machine = lock(&self.machine);
        let result = work(&mut machine);
        if let Err(error) = &result {
            lock(&self.error).get_or_insert(format!("{error:#}"));
        }
        if machine.take_change()
            && let Some((link, _)) = &*lock(&self.link)
        {
            link.changed();
        }
        result
    }

    async fn compute<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Machine) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (_core, site) = (self.network.cores.acquire().await?, self.clone());
        tokio::task::spawn_blocking(move || site.change(work)).await?
    }

    /// Plans each second while there are open orders. Ends only with an error.
    async fn lead(self: Arc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let is_busy = self.machine.try_lock().is_ok_and(|machine| machine.is_busy());
            if is_busy && self.compute(Machine::run).await.is_err() {
                return;
            }
        }
    }

    /// Answers one request of the relay.
    async fn serve(self: Arc<Self>, stream: Stream) -> Result<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            ensure!(stream.read_line(&mut head).await? > 0, "the request ends early");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body).await?;
        let (status, body) = if head.contains("/fleet HTTP/") {
            let attacker = self.network.attacker.clone();
            ("200 OK", self.compute(move |machine| exchange(machine, &body, &attacker)).await?)
        } else {
            ("404 Not Found", Vec::new())
        };
        let head =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all(&[head.into_bytes(), body].concat()).await?;
        Ok(stream.shutdown().await?)
    }
}

fn exchange(machine: &mut Machine, body: &[u8], attacker: &Attacker) -> Result<Vec<u8>> {
    let mut request = SyncRequest::decode(body)?;
    if let Some((offer, want)) = request.offer.take().zip(machine.state.fleet_want()) {
        attacker.intercept(&want, offer)?.into_iter().try_for_each(|offer| machine.receive(offer))?;
    }
    let response = machine.respond(&request);
    attacker.record_results(&response.results);
    Ok(response.encode())
}

impl Member for Played {
    fn connect(&mut self) -> Result<()> {
        let (shared, network) = (self.shared.clone(), &self.shared.network);
        let machine = lock(&self.shared.machine);
        let (uplink, handle) = Uplink::new(UplinkConfig {
            dial: network.dial.clone(),
            relay: network.relay,
            site: machine.state.site(),
            signer: machine.voter.clone(),
            incarnation: 1,
            source: shared.clone(),
        })?;
        let accept = move |stream| drop(tokio::spawn(shared.clone().serve(stream)));
        let task = network.runtime.spawn(uplink.run(accept, self.shared.clone().lead()));
        *lock(&self.shared.link) = Some((handle, task));
        Ok(())
    }

    fn disconnect(&mut self) -> Result<()> {
        if let Some((_, task)) = lock(&self.shared.link).take() {
            task.abort();
        }
        Ok(())
    }

    fn position(&mut self) -> Result<Want> {
        if let Some(error) = &*lock(&self.shared.error) {
            bail!("{error}");
        }
        lock(&self.shared.machine).state.fleet_want().context("it is in no fleet")
    }

    fn deliver(&mut self, offer: Offer) -> Result<()> {
        self.shared.change(|machine| machine.receive(offer))
    }

    fn applied(&mut self) -> Result<Vec<u64>> {
        let (machine, (orders, read)) = (lock(&self.shared.machine), &mut self.applied);
        let new = machine.state.audit().iter().filter(|record| record.index > *read);
        orders.extend(new.filter_map(|record| order_of(record)));
        *read = machine.state.chain_head().0;
        Ok(orders.clone())
    }

    fn admits(&mut self, person: &Signatory) -> Result<bool> {
        Ok(lock(&self.shared.machine).state.trust().signatory(&person.public_key(), now()).is_some())
    }

    fn set_health(&mut self, health: Observed) -> Result<()> {
        lock(&self.shared.machine).health = health;
        Ok(())
    }

    fn diagnosis(&mut self) -> String {
        let link = lock(&self.shared.link).as_ref().map(|(link, _)| link.state().borrow().clone());
        format!("link: {link:?}\n{:?}", lock(&self.shared.machine).state.fleet_orders())
    }
}

impl Source for Shared {
    fn log_time(&self) -> Millis {
        lock(&self.machine).state.log_time()
    }
    fn epoch(&self) -> u64 {
        lock(&self.machine).state.epoch()
    }
    fn trust_after(&self, head: &Digest) -> Vec<TrustEntry> {
        lock(&self.machine)
            .state
            .trust()
            .log()
            .iter()
            .skip_while(|entry| entry.parent != *head)
            .cloned()
            .collect()
    }
    fn roster_after(&self, index: u64) -> Vec<RosterEntry> {
        Vec::from_iter((index == 0).then(|| lock(&self.machine).founding.clone()))
    }
    fn knock(&self, _: PublicKey, _: Nonce) -> Option<SignedBytes> {
        None
    }
    fn hints(&self) -> Option<Hints> {
        None
    }
    fn admitted(&self, _: Admission, _: Vec<TrustEntry>) {}
    fn revoked(&self, _: Vec<u8>, _: Vec<TrustEntry>) {}
}
