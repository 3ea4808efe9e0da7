//! What this node does for the cluster that it belongs to: it carries out its own orders, maintains the
//! control plane and gives access to the API servers.
//!
//! | file | what it does |
//! |---|---|
//! | `reconcile` | carries out this node's order, from the software to the result in the log |
//! | `addon_images` | imports the images of add-ons of the catalogue |
//! | `audit_log` | records heads of the API's audit log in the site's chain |
//! | `images_ahead` | imports the images of an upgrade before this node's turn |
//! | `grounds` | collects the signed intents that justify an order |
//! | `join_secrets` | creates and fetches the secrets with which nodes join |
//! | `secret_keys` | gets the keys of the cluster's secrets, and hands them to other members |
//! | `rotation` | takes this node's steps of a rotation of certificate authorities, and hands over the new keys |
//! | `drain` | takes other nodes out of the cluster |
//! | `members` | sends the cluster's members to the executor and the balancer |
//! | `standing` | passes standing orders, options and revocations on to the executor, which then refuses older ones |
//! | `registries` | has the cluster's mirrors and logins written on this node, also before it joins |
//! | `groups` | has the settings, labels and taints of groups of nodes applied |
//! | `registration` | has the Node objects of members saved, and created again when they were deleted |
//! | `failover` | has the pods of members that are gone taken out of their Services |
//! | `role_bindings` `labels_and_addons` | one control plane member applies what is ordered for the whole cluster |
//! | `permits` | asks the site for permits to disrupt this machine |
//! | `maintenance` | waits for this machine's turn to be drained, updated or restarted |
//! | `window` | whether a maintenance window is open |
//! | `declared_off` | has the pods of a machine taken over that a person declared off |
//! | `node_settings` | has the settings of this machine applied, in a cluster or not |
//! | `healing` | submits the steps of healing as the leader, and has its cordons set |
//! | `etcd_member` | has this node's damaged etcd member replaced, by an order or by healing |
//! | `backup_copies` | copies of the cluster's newest backup on other machines |
//! | `backup_targets` | copies of backups outside the site |
//! | `volumes` | backups of the contents of volumes, at those targets and on other machines |
//! | `audit_copies` | copies of the site's audit archive at those targets |
//! | `successors` | hands the secrets of targets and channels to the machines that take them over |
//! | `upkeep` | backups on request; the state of certificates and backups for the report |
//! | `balancer` | 127.0.0.1:6444, which forwards to a healthy API server of the cluster |
//! | `tunnel` | tunnels of admins to the API servers |

pub mod addon_images;
mod audit_copies;
pub mod audit_log;
pub mod backup_copies;
pub mod backup_targets;
pub mod balancer;
pub mod declared_off;
pub mod drain;
pub mod etcd_member;
pub mod failover;
mod grounds;
pub mod groups;
pub mod healing;
pub mod images_ahead;
pub mod join_secrets;
pub mod labels_and_addons;
pub mod maintenance;
pub mod members;
pub mod node_settings;
pub mod permits;
pub mod reconcile;
pub mod registration;
pub mod registries;
pub mod role_bindings;
pub mod rotation;
pub mod secret_keys;
pub mod standing;
pub mod successors;
pub mod tunnel;
pub mod upkeep;
pub mod volumes;
pub(crate) mod window;
