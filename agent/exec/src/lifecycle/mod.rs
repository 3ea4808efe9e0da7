//! How a machine enters a cluster, is upgraded, and leaves.
//!
//! | part | what |
//! |---|---|
//! | `stage/` | runs the steps of an order, such as joining a cluster |
//! | `join/` | makes and opens join secrets |
//! | `rollback/` | undoes an upgrade that failed |
//! | `address_change/` | brings Kubernetes and etcd to new addresses |
//! | `cleanup/` | takes a cluster off the host, and compares the host with how it was before |
//! | `adoption/` | watches and manages a node that plain kubeadm set up |
//! | `hand_back/` | leaves a node to plain kubeadm |
//! | `standin/` | the processes of the driver `rehearsal`, in place of Kubernetes |

pub(crate) mod address_change;
pub(crate) mod adoption;
pub(crate) mod cleanup;
pub(crate) mod hand_back;
pub(crate) mod join;
pub(crate) mod rollback;
pub(crate) mod stage;
pub mod standin;
