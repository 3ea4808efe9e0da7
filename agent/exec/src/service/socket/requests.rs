//! Every request that the executor accepts. One row defines its message, the agent's method on [`RemoteExec`] and the
//! executor's handler, so the compiler checks that both ends agree:
//!
//! ```text
//! Variant(arguments) -> ResponseVariant(Type), pub fn method, how long the agent waits for a frame
//!     => handler;
//! ```
//! A row without `->` is answered with [`Response::Ok`]. `method(attached)` also takes an [`Attached`].
//!
//! The order of rows is the wire format: append new ones. Released agents accept progress frames only for requests that
//! always had them, so an existing row cannot change from [`blocking`] to [`Call::execute`].

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use qb_backup::{DataKey, Description};
use qb_drivers::groups::rollout::GroupMember;
use qb_model::action::{Holder, Label};
use qb_model::audit_log::AuditLogHead;
use qb_model::board::{MaintenanceProgress, Measure, PendingNode, Upkeep};
use qb_model::ids::{Digest, HostName, Millis, Name, NodeId, Version};
use qb_model::inspection::{ServiceLog, Workloads};
use qb_model::preflight::survey::Privileged;
use qb_model::question::Reply;
use qb_model::site::permit;
use serde::{Deserialize, Serialize};

use super::call::{Call, blocking, failed, in_step, refused};
use super::remote::{Attached, RemoteError, RemoteExec};
use super::wire::{About, Order, Response, WireError};
use crate::addons::AddonRequest;
use crate::config::desired_state::DesiredStateRequest;
use crate::config::groups::{GroupTurn, GroupsRequest, OwnGroups};
use crate::config::options::audit_log::next_head;
use crate::etcd::backup::{BackupRequest, ExportRequest};
use crate::host::supervisor::UnitHealth;
use crate::lifecycle::join::MintRequest;
use crate::machine::facts::privileged::SurveyRequest;
use crate::machine::maintenance::{CordonRequest, MaintenanceRequest};
use crate::machine::questions::QuestionRequest;
use crate::machine::settings::SettingRequest;
use crate::network::Peers;
use crate::nodes::NodesRequest;
use crate::nodes::drain::RemovalRequest;
use crate::nodes::drain::preview::DrainPreview;
use crate::security::access::{
    BindingsRequest, CitedIntent, Credential, CredentialRequest, StandingUpdate, TrustGrounds,
};
use crate::security::rotation::{RotationOrder, RotationRecipient, RotationTurn};
use crate::security::seal::SealedSecret;
use crate::security::secrets::KeyRequest;
use crate::service::exec::ClusterNode;
use crate::service::exec::permits::PermitRequests;
use crate::service::limits::{ANSWER_LIMIT, SILENCE};
use crate::service::permits::Grants;
use crate::service::progress::{StageDone, StageError};
use crate::software::bundle::ahead::{AheadRequest, Unpacked};
use crate::software::versions::{Upgrade, VersionsView};

/// How long sealing a backup may take: 8 GiB, the largest etcd database, at 1 MiB/s. The protocol has no progress for it.
const EXPORT_LIMIT: Duration = Duration::from_secs(8_192);
/// How long unpacking and hashing new programs may take, for which the protocol has no progress either.
const INSTALL_LIMIT: Duration = Duration::from_secs(600);

/// Generates the enum `$name`, its handler and the agent's methods. `$wrap` makes a [`Request`] of it. A row
/// `@Variant(Table);` nests another table.
macro_rules! requests {
    (enum $name:ident, $wrap:path, |$call:ident, $exec:ident|; $(
        $(#[$doc:meta])+
        $variant:ident $(($($arg:ident: $type:ty),+))? $(-> $response:ident($output:ty))?,
        $vis:vis fn $method:ident $(($attached:ident))?, $limit:ident => $handler:expr;
        $(@$group:ident($table:ty);)?
    )+) => {
        #[derive(Serialize, Deserialize)]
        #[allow(clippy::large_enum_variant, reason = "there is one for each connection")]
        pub(super) enum $name {
            $($variant $(($($type),+))?, $($group($table),)?)+
        }

        impl $name {
            pub(super) async fn handle(self, $call: &mut Call<'_>) -> Result<Response, RemoteError> {
                let $exec = $call.exec;
                Ok(match self {$(
                    Self::$variant $(($($arg),+))? => requests!(@respond $handler $(, $response)?),
                    $(Self::$group(request) => request.handle($call).await?,)?
                )+})
            }
        }

        impl RemoteExec {$(
            $(#[$doc])+
            ///
            /// # Errors
            /// The executor is unreachable, refuses the request, or fails at it.
            $vis async fn $method(&self $($(, $arg: $type)+)? $(, $attached: Attached<'_>)?)
                -> Result<requests!(@type $($output)?), RemoteError>
            {
                let request = $wrap($name::$variant $(($($arg),+))?);
                match self.exchange(request, $limit, requests!(@attached $($attached)?)).await? {
                    requests!(@pattern value $($response)?) => Ok(requests!(@value value $($response)?)),
                    _ => Err(WireError::Form.into()),
                }
            }
        )+}
    };
    (@respond $handler:expr) => {{ let () = $handler; Response::Ok }};
    (@respond $handler:expr, $response:ident) => { Response::$response($handler) };
    (@type) => { () };
    (@type $output:ty) => { $output };
    (@attached) => { Attached::default() };
    (@attached $attached:ident) => { $attached };
    (@pattern $value:ident) => { Response::Ok };
    (@pattern $value:ident $response:ident) => { Response::$response($value) };
    (@value $value:ident) => { () };
    (@value $value:ident $response:ident) => { $value };
}

requests! {
    enum Request, std::convert::identity, |call, exec|;

    /// Version, site and state of the executor.
    About -> About(About), pub fn about, ANSWER_LIMIT
        => call.about();
    /// Carries out an order.
    CarryOut(order: Order) -> Done(StageDone), pub(super) fn send_order(attached), SILENCE
        => call.carry_out(order, false).await?;
    /// Creates a join secret.
    Mint(request: MintRequest) -> Sealed(SealedSecret), pub fn mint_join, ANSWER_LIMIT
        => exec.mint_join(request).await.map_err(refused)?;
    /// The state of a cluster's units on this machine.
    Health(cluster: Name) -> Health(Vec<UnitHealth>), pub fn health, ANSWER_LIMIT
        => exec.health(&cluster).await;
    /// The nodes that joined a cluster, or why its API server does not list them.
    Nodes(cluster: Name) -> Nodes(Result<Vec<ClusterNode>, String>), pub fn nodes, ANSWER_LIMIT
        => exec.nodes(&cluster).await;
    /// The state of upgrades of qb's own programs.
    Versions -> Versions(VersionsView), pub fn versions, ANSWER_LIMIT
        => call.versions()?.view().map_err(refused)?;
    /// Installs another version of qb's programs.
    Upgrade(upgrade: Upgrade) -> Versions(VersionsView), pub(super) fn send_upgrade(attached), INSTALL_LIMIT
        => call.upgrade(upgrade).await?;
    /// Confirms that the agent of this version, which must be the one on trial, works.
    Confirm(version: Version) -> Versions(VersionsView), pub fn confirm, ANSWER_LIMIT
        => call.versions()?.confirm(call.pid, &version).await.map_err(refused)?;
    /// Removes another node from a cluster.
    RemoveNode(request: RemovalRequest), pub(super) fn send_removal(attached), SILENCE
        => call.execute(
            move |exec| exec.verify_removal(request),
            |drain, progress, stop| exec.remove_node(drain, progress, stop),
        ).await?;
    /// Reports the current members of a cluster.
    Peers(peers: Peers), pub fn peers, ANSWER_LIMIT
        => exec.peers(&peers).map_err(refused)?;
    /// Signs a client certificate.
    Certify(request: CredentialRequest) -> Certificate(Credential), pub fn certify, ANSWER_LIMIT
        => exec.certify(request).await.map_err(refused)?;
    /// Updates the role bindings of administrators in a cluster.
    Bindings(request: BindingsRequest), pub fn apply_bindings, SILENCE
        => call.execute(
            move |exec| exec.verify_bindings(&request),
            |bindings, _, stop| exec.apply_bindings(bindings, stop),
        ).await?;
    /// Certificates, backups and problems of this control plane node; none on other nodes.
    Upkeep(cluster: Name) -> Upkeep(Option<Upkeep>), pub fn upkeep, ANSWER_LIMIT
        => blocking(exec, move |exec| exec.upkeep(&cluster)).await?;
    /// Takes a backup.
    BackUp(request: BackupRequest), pub fn back_up, SILENCE
        => call.run(|_, stop| exec.back_up(request, stop)).await?;
    /// Updates options, add-ons, labels and taints in a cluster.
    DesiredState(request: DesiredStateRequest), pub fn apply_desired_state, SILENCE
        => call.execute(
            move |exec| exec.verify_desired_state(&request),
            |desired, _, stop| exec.apply_desired_state(desired, stop),
        ).await?;
    /// Collects the facts for preflight that only root can read.
    Survey(request: SurveyRequest) -> Survey(Privileged), pub fn survey, ANSWER_LIMIT
        => exec.survey(request).await.map_err(refused)?;
    /// Imports the images of an upgrade before it is this node's turn.
    ImportAhead(order: Order) -> Done(StageDone), pub(super) fn send_import_ahead(attached), SILENCE
        => call.carry_out(order, true).await?;
    /// Seals the newest backup of a cluster.
    Export(request: ExportRequest) -> Exported(Description), pub(super) fn send_export(attached), EXPORT_LIMIT
        => call.export(request).await?;
    @Node(NodeRequest);
    /// Imports the images of an add-on, whose bundle has `size` bytes, or releases them.
    ImportAddon(request: AddonRequest, size: Option<u64>), pub(super) fn send_import_addon(attached), SILENCE
        => call.import_addon(request, size).await?;
    /// Takes the next steps of applying an add-on of the catalogue. An error without a remedy says what it waits for.
    ApplyAddon(request: AddonRequest), pub fn apply_addon, SILENCE
        => call.execute(
            move |exec| exec.verify_addon(&request),
            |addon, _, stop| in_step("apply an add-on", async move { exec.apply_addon(&addon, stop).await }),
        ).await?;
}

requests! {
    enum NodeRequest, Request::Node, |call, exec|;

    /// What the executor measures for alerts.
    Measures -> Measures(Vec<Measure>), pub fn measures, ANSWER_LIMIT
        => exec.measures().await;
    /// Reports when a cluster last changed, so that its API is read again.
    Changed(cluster: Name, changed: Millis), pub fn cluster_changed, ANSWER_LIMIT
        => exec.cluster_changed(&cluster, changed);
    /// On a control plane node: the cluster's workloads.
    Workloads(cluster: Name, with_logs: bool) -> Workloads(Workloads), pub fn workloads, ANSWER_LIMIT
        => exec.workloads(&cluster, with_logs).await.map_err(refused)?;
    /// The last log lines of the services of qb and Kubernetes.
    Logs(cluster: Name) -> Logs(Vec<ServiceLog>), pub fn service_logs, ANSWER_LIMIT
        => exec.service_logs(&cluster).await.map_err(failed)?;
    /// Hands over the join secret with which this worker's kubelet gets a new certificate.
    Renew(secret: SealedSecret), pub fn renew_kubelet, ANSWER_LIMIT
        => exec.accept_renewal(&secret).map_err(failed)?;
    /// Sets the interval of backups in milliseconds, until the executor restarts.
    BackUpEvery(cluster: Name, ms: u64), pub fn back_up_every, ANSWER_LIMIT
        => exec.back_up_every(&cluster, ms);
    /// Announces a change of the cluster's options, so that they are polled often for a while.
    OptionsChanged, pub fn options_changed, ANSWER_LIMIT
        => exec.0.options_changed.store(true, Ordering::Relaxed);
    /// Starts or stops maintenance, and returns its progress.
    Maintain(request: MaintenanceRequest) -> Maintenance(Vec<MaintenanceProgress>), pub fn maintain, ANSWER_LIMIT
        => blocking(exec, move |exec| exec.maintain(&request)).await?.map_err(refused)?;
    /// The answer to an operator's question.
    Question(request: QuestionRequest) -> Reply(Reply), pub fn answer_question, ANSWER_LIMIT
        => exec.answer_question(request).await.map_err(refused)?;
    /// Cordons the nodes that are being healed, and lifts the other cordons of healing.
    Cordons(request: CordonRequest), pub fn set_cordons, ANSWER_LIMIT
        => exec.set_cordons(&request).await.map_err(failed)?;
    /// Drains this node for an upgrade, in a site without a drain policy.
    DrainForUpgrade(proof: (CitedIntent, TrustGrounds)) -> Drain(Option<String>),
        pub(super) fn drain_by_default, ANSWER_LIMIT
        => exec.drain_for_upgrade(&proof.0, &proof.1, None).await.map_err(failed)?;
    /// Lifts the cordon of an upgrade, if there is one.
    EndUpgradeDrain, pub fn end_upgrade_drain, ANSWER_LIMIT
        => exec.end_upgrade_drain().await.map_err(failed)?;
    /// The name and the head of the oldest file of the API's audit log that is not `recorded` with all its bytes.
    AuditLog(cluster: Name, recorded: BTreeMap<String, u64>) -> AuditLog(Option<(String, AuditLogHead)>),
        pub fn audit_log_head, ANSWER_LIMIT
        => blocking(exec, move |_| next_head(&cluster, &recorded)).await?.map_err(failed)?;
    /// On a control plane node: the lines of the plan for removing an add-on.
    PlanAddonRemoval(cluster: Name, addon: Name, delete: Vec<String>) -> Plan(Vec<String>),
        pub fn plan_addon_removal, ANSWER_LIMIT
        => exec.plan_addon_removal(cluster, addon, delete).await.map_err(failed)?;
    /// Drains this node for an upgrade. The last intent is the site's drain policy.
    DrainForUpgradeByPolicy(proof: (CitedIntent, TrustGrounds, CitedIntent)) -> Drain(Option<String>),
        pub(super) fn drain_by_policy, ANSWER_LIMIT
        => exec.drain_for_upgrade(&proof.0, &proof.1, Some(&proof.2)).await.map_err(failed)?;
    /// On a control plane node: the lines of a plan about what would block these drains.
    PlanDrain(request: DrainPreview) -> Plan(Vec<String>), pub fn plan_drain, ANSWER_LIMIT
        => exec.plan_drain(request).await.map_err(refused)?;
    /// Compares a cluster's Node objects with its members. Returns the members without one, each with why it could not be
    /// created; empty if that was not requested.
    SyncNodes(request: NodesRequest) -> MissingNodes(BTreeMap<String, String>), pub fn sync_nodes, ANSWER_LIMIT
        => exec.sync_nodes(request).await.map_err(failed)?;
    /// Applies a setting to this machine, and returns what was observed afterwards.
    Setting(request: SettingRequest) -> Observed(String), pub fn apply_setting, SILENCE
        => call.execute(
            move |exec| exec.verify_setting(&request),
            |setting, _, stop| exec.apply_setting(setting, stop),
        ).await?;
    /// Records standing orders, revocations and members, so that older ones are refused from now on.
    Standing(grounds: TrustGrounds, updates: Vec<StandingUpdate>), pub fn record_standing, SILENCE
        => call.verify(move |exec| exec.record_standing(&grounds, &updates)).await?;
    /// The members that get no route until they have signed their address.
    UnsignedPeers(peers: Peers) -> UnsignedPeers(Vec<NodeId>), pub fn unsigned_peers, ANSWER_LIMIT
        => exec.unsigned_peers(&peers).map_err(refused)?;
    /// On a control plane node: the lines of a plan about what an upgrade makes of its manual edits.
    PlanManualEdits(cluster: Name) -> Plan(Vec<String>), pub fn plan_manual_edits, ANSWER_LIMIT
        => exec.plan_manual_edits(&cluster).await.map_err(failed)?;
    /// Whether this node has the key of a cluster's secret.
    HasSecretKey(request: KeyRequest) -> HasKey(bool), pub fn has_secret_key, SILENCE
        => call.verify(move |exec| exec.has_secret_key(&request)).await?;
    /// Stores the key of a cluster's secret, or, without one, that no member has it.
    StoreSecretKey(request: KeyRequest, key: Option<DataKey>), pub fn store_secret_key, SILENCE
        => call.verify(move |exec| exec.store_secret_key(&request, key.as_ref())).await?;
    /// Seals the key of a cluster's secret to the member that an intent attached. None if this node lacks the key.
    HandOverSecretKey(request: KeyRequest, to: NodeId, attached: CitedIntent) -> SealedKey(Option<Holder>),
        pub fn hand_over_secret_key, SILENCE
        => call.verify(move |exec| exec.hand_over_secret_key(&request, (to, &attached))).await?;
    /// Brings this node to the cluster's recorded registries. An error without a remedy says what it waits for.
    Registries(cluster: Name), pub fn apply_registries, SILENCE
        => call.run(|_, _| in_step("apply the cluster's registries", exec.apply_registries(&cluster))).await?;
    /// Compares this node with the groups that select these labels of its machine, and changes it as far as `turn` allows.
    OwnGroups(request: GroupsRequest, labels: Vec<Label>, turn: GroupTurn) -> OwnGroups(OwnGroups),
        pub fn own_groups, SILENCE
        => call.execute(
            move |exec| exec.verify_groups(&request),
            |groups, _, _| async move { Ok(exec.own_groups(groups, &labels, turn).await) },
        ).await?;
    /// On a control plane node: gives the members' Nodes what their groups set. Returns those that lack something.
    GroupNodes(request: GroupsRequest, members: Vec<GroupMember>) -> PendingNodes(Vec<PendingNode>),
        pub fn group_nodes, SILENCE
        => call.execute(
            move |exec| exec.verify_groups(&request),
            |groups, _, _| async move {
                let pending = exec.group_nodes(groups, &members).await;
                pending.map_err(|error| StageError::of_one_step("label the nodes of groups", error))
            },
        ).await?;
    /// The system's pending updates, as last seen.
    Updates -> Updates(Option<qb_model::board::SystemUpdates>), pub fn system_updates, ANSWER_LIMIT
        => blocking(exec, |exec| exec.system_updates()).await?;
    /// What Kubernetes runs on this machine, for the plan of an adoption.
    SurveyKubernetes -> Surveyed(Box<qb_drivers::kubeadm::adoption::found::Machine>),
        pub fn survey_kubernetes, ANSWER_LIMIT
        => Box::new(exec.survey_kubernetes().await.map_err(failed)?);
    /// Takes a step of a rotation. Returns the certificate of the new authority; none if this node lacks the new keys.
    Rotate(order: RotationOrder, turn: RotationTurn) -> Rotated(Option<Vec<u8>>), pub fn rotate, SILENCE
        => call.execute(
            move |exec| exec.verify_rotation(&order),
            |rotation, _, stop| exec.rotate(rotation, turn, stop),
        ).await?;
    /// Seals the new keys of a rotation to another member.
    HandOverRotation(order: RotationOrder, to: RotationRecipient) -> Sealed(SealedSecret),
        pub fn hand_over_rotation, SILENCE
        => call.verify(move |exec| exec.hand_over_rotation(&order, &to)).await?;
    /// On a control plane node: checks the machines of members whose agents are gone, and takes the pods of those that do not
    /// answer out of their Services, and later moves them. Returns a sentence for each thing that was found or done.
    FailOver(cluster: Name, gone: Vec<HostName>) -> Findings(Vec<String>), pub fn fail_over, ANSWER_LIMIT
        => exec.fail_over(&cluster, &gone).await.map_err(failed)?;
    /// The bundles of trusted publishers that are unpacked: ahead of an order, and for this cluster.
    Unpacked(grounds: TrustGrounds, cluster: Option<Name>) -> Unpacked(Unpacked), pub fn unpacked_bundles, SILENCE
        => call.verify(move |exec| exec.unpacked_bundles(&grounds, cluster.as_ref())).await?;
    /// Unpacks a bundle of `size` bytes before an order needs it.
    UnpackAhead(request: AheadRequest, size: u64), pub(super) fn send_unpack_ahead(attached), SILENCE
        => call.unpack_ahead(request, size).await?;
    /// Deletes the trees that neither run, nor can be gone back to, nor are to be kept. With `compress`, also compresses
    /// the image archives of the tree that runs.
    TidyBundles(keep: Vec<Digest>, compress: bool), pub fn tidy_bundles, SILENCE
        => call.verify(move |exec| exec.tidy_bundles(&keep, compress)).await?;
    /// Hands over the site's grants. Returns the requests for permits: at once, or when they differ from `seen`.
    Permits(grants: Grants, seen: Option<Vec<permit::Request>>) -> Permits(PermitRequests), pub fn exchange_permits, SILENCE
        => call.run(|_, stop| async move { Ok(exec.exchange_permits(&grants, seen, stop).await) }).await?;
    /// Begins a shell session, whose socket follows the response.
    Shell, pub(super) fn send_shell(attached), ANSWER_LIMIT
        => call.file = Some(exec.open_shell().map_err(refused)?);
    /// Replaces this node's etcd member if that is ordered, if healing may, or if a replacement was interrupted.
    ReplaceEtcd(request: crate::ReplaceRequest), pub fn replace_etcd_member, SILENCE
        => call.execute(
            move |exec| exec.verify_replacement(request),
            |verified, _, stop| exec.replace_etcd_member(verified, stop),
        ).await?;
    /// The address by which a Kubernetes cluster knows this machine, while it has it. `configured` is the agent's option.
    MemberAddress(configured: Option<std::net::IpAddr>) -> MemberAddress(Option<std::net::IpAddr>),
        pub fn member_address, ANSWER_LIMIT
        => exec.member_address(configured);
    /// Signs this member's address for the executors of the others.
    SignAddress(cluster: Name) -> AddressProof(crate::AddressProof), pub fn sign_address, ANSWER_LIMIT
        => exec.sign_address(&cluster).map_err(refused)?;
    /// On a control plane node: takes over the pods of a machine that was declared off. Returns a sentence about the result.
    DeclareOff(cluster: Name, intent: crate::CitedIntent, grounds: TrustGrounds) -> Observed(String), pub fn declare_off, SILENCE
        => {
            let order = call.verify(move |exec| exec.verify_declared_off(&intent, &grounds)).await?;
            exec.take_over_declared(&cluster, order).await.map_err(failed)?
        };
    /// On a control plane node: the lines of a plan about the APIs in use that this version of Kubernetes lacks.
    PlanRemovedApis(cluster: Name, target: Version) -> Plan(Vec<String>), pub fn plan_removed_apis, ANSWER_LIMIT
        => exec.plan_removed_apis(&cluster, target).await.map_err(failed)?;
    /// The password of this node's repository for volumes, sealed to the people who can open the site's backups.
    VolumePassword(request: crate::VolumeRequest) -> VolumePassword(Vec<u8>), pub fn volume_password, SILENCE
        => call.verify(move |exec| exec.seal_volume_password(&request)).await?;
    /// Backs up or restores volumes.
    Volumes(request: crate::VolumeRequest, work: crate::VolumeWork) -> Volumes(crate::VolumeReport), pub fn volumes, SILENCE
        => call.execute(
            move |exec| exec.verify_volume_work(request, work),
            |job, _, stop| exec.run_volume_job(job, stop),
        ).await?;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_requests_keep_their_numbers() {
        let name = || "c1".parse::<Name>().unwrap();
        let released: [(Request, &[u8]); 5] = [
            (Request::Versions, &[5]),
            (Request::Upkeep(name()), b"\x0c\x02c1"),
            (Request::Node(NodeRequest::Measures), &[18, 0]),
            (Request::Node(NodeRequest::BackUpEvery(name(), 7)), b"\x12\x05\x02c1\x07"),
            (Request::Node(NodeRequest::AuditLog(name(), BTreeMap::new())), b"\x12\x0c\x02c1\x00"),
        ];
        for (request, bytes) in released {
            assert_eq!(postcard::to_vec(&request).unwrap(), bytes);
        }
        assert_eq!(postcard::to_vec(&Response::Ok).unwrap(), [10]);
    }
}
