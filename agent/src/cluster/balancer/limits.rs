//! Every limit of the balancer, with its reason.

use std::time::Duration;

/// How long a client may wait for the first byte of an answer before the server is probed. Most answers take less.
pub const UNANSWERED: Duration = Duration::from_millis(50);
/// Interval between two requests for readiness while nothing is wrong. Every node of the cluster sends them to every
/// API server, so they are rare: whoever gets no answer probes at once.
pub const CALM_READY_EVERY: Duration = Duration::from_secs(5);
/// Interval between two connection probes while nothing is wrong. Answers about readiness show the same.
pub const CALM_PROBE_EVERY: Duration = Duration::from_secs(30);
/// From so many nodes on, a cluster's calm probes are spread out, so that an API server gets few more of them.
pub const CALM_NODES: usize = 25;
/// The most by which they are spread out.
pub const CALM_SPREAD: usize = 4;
/// After this time a server that is dead or not ready is probed less often, since it is probably off.
pub const SETTLED: Duration = Duration::from_secs(10);
/// Interval of both probes from then on.
pub const SETTLED_EVERY: Duration = Duration::from_secs(1);
/// Interval between the starts of two probes that test whether an API server accepts connections, while something is
/// wrong. With [`UNANSWERED`], [`PROBE_LIMIT`] and [`MISSES`], a host that stops answering is detected within 0.4 s.
pub const PROBE_EVERY: Duration = Duration::from_millis(100);
/// Timeout of such a probe, and of every connection to an API server. The nodes of a site are close to each
/// other: an answer that takes longer was lost.
pub const PROBE_LIMIT: Duration = Duration::from_millis(150);
/// A probe that exceeds its timeout by more than this shows that this machine was busy. It is ignored, since
/// it says nothing about the server.
pub const STALL: Duration = Duration::from_millis(100);
/// Failed probes in a row after which a server is dead. One packet may be lost.
pub const MISSES: u32 = 2;
/// Interval between two requests for readiness while something is wrong, over one persistent connection. Each costs the
/// server a read from etcd.
pub const READY_EVERY: Duration = Duration::from_millis(250);
/// Timeout of a request for readiness. Answers are slow while etcd elects a leader. A server that does not
/// answer in time gets no new connections; the existing ones stay.
pub const READY_LIMIT: Duration = Duration::from_millis(500);
/// How long a server may be not ready, while another one is ready, before its connections are drained. An
/// election of etcd takes less. A server that lost its etcd for good would keep its clients waiting for ever.
pub const PATIENCE: Duration = Duration::from_secs(2);
/// A server that sent a byte within this time is not cut, since two probes can be lost while a stream works.
/// It is shorter than the least time between the last byte of a silent host and its second failed probe.
pub const FRESH: Duration = Duration::from_millis(200);
/// A drained connection ends once its server has sent nothing for this long. By then, requests are answered
/// or never will be.
pub const QUIET: Duration = Duration::from_millis(100);
/// A drained connection ends after this time even if there is traffic.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(1);
/// How long a new connection waits for a server. It covers the restart of a sole API server. Clients that
/// wait less disconnect earlier.
pub const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Pause after a connection to every server failed.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Most connections at a time. The programs of a node hold some tens. Each connection needs two file
/// descriptors, of which the agent's unit has 16,384, and at most 32 KiB of memory.
pub const CONNECTIONS: usize = 1_024;
/// Size of each of a connection's two buffers, in bytes.
pub const BUFFER: usize = 16 * 1024;
/// Most servers of a cluster. A control plane has at most 5, and during a replacement one more.
pub const BACKENDS: usize = 16;
/// Most bytes of an answer about readiness. The list of checks takes about 3 KiB.
pub const ANSWER_BYTES: usize = 64 * 1024;
/// Interval at which decisions are updated that depend on time alone, while a client waits or something is wrong.
pub const TICK: Duration = Duration::from_millis(50);
/// How long a client that waits for an answer keeps that going.
pub const AWAKE: Duration = Duration::from_secs(1);
/// Pause before the next attempt to open the port while another program uses it.
pub const PORT_AGAIN: Duration = Duration::from_secs(1);
/// Pause before the agent looks again for the balancer's service, while it serves the port itself.
pub const SERVICE_AGAIN: Duration = Duration::from_secs(1);
/// After a handover to the service, a connection through the agent ends once it has had no traffic for this long. Its server
/// is healthy, so slow requests get their answer.
pub const HANDOVER_QUIET: Duration = Duration::from_secs(3);
/// It ends after this time even if there is traffic: the API server's own timeout for requests.
pub const HANDOVER_LIMIT: Duration = Duration::from_secs(60);
/// Pause before the next attempt to store the list of servers.
pub const STORE_AGAIN: Duration = Duration::from_secs(30);
/// Most bytes of the stored list. It has about 5 KiB, most of them the authority.
pub const LIST_BYTES: u64 = 1 << 20;
/// Events that wait for an agent that does not read. Older ones are only in the journal.
pub const EVENTS: usize = 64;
/// Connections that wait to be accepted.
pub const BACKLOG: u32 = 1_024;
