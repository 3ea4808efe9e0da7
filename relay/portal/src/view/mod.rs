//! The JSON documents of the API, version 1. Fields are only ever added.
//!
//! Times are milliseconds since 1970 (UTC), sizes are bytes. No view holds a secret except [`LoginView`],
//! [`InvitationView`], [`JoinLinkView`], [`JoinSubmission`] and [`MetricsTokenView`], which hold tokens.
//!
//! Fields that every door sends are marked `#[schema(required)]`, also where they may be null. A field that is new since
//! the last release is not, because older doors do not send it.

mod access;
mod account;
mod cluster;
mod download;
mod epoch;
mod event;
mod fleet;
mod groups;
mod inspection;
mod intent;
mod join;
mod login;
mod losses;
mod maintenance;
mod node;
mod package;
mod preflight;
mod problem;
mod queue;
mod registries;
pub(crate) mod schemas;
mod site;
mod standing;
mod token;
mod volumes;

pub use access::{AccessView, CertificateRequest, CertificateView, ClusterAccessView};
pub use account::{
    InvitationView, JoinRequest, JoinedView, MetricsTokenView, OrgMemberView, OrgRole, OrgSiteView, OrgView,
    RegisteredView, Registration, RoleRequest, SessionView, SiteClaim,
};
pub use cluster::{
    AddonState, AddonView, AdoptionState, BackupView, ClusterState, ClusterUpgradeState, ClusterUpgradeView,
    ClusterView, GrantView, KubernetesView, MemberView, StageView, TroubleView, UpkeepView,
};
pub use cluster::{AuthorityView, EtcdView, ReplacementView, RotationView};
pub use download::{DownloadRequest, DownloadState, DownloadView, DownloadableView, ManifestView};
pub use epoch::{FencedView, RecoveryView, RestoreView, SurvivorView};
pub use event::{AlertView, AuditExport, AuditView, Event, HistoryView, SampleView};
pub use fleet::{
    FleetAppend, FleetArchive, FleetArchiveView, FleetCharters, FleetCheckpoint, FleetCheckpointView,
    FleetCopyView, FleetLogView, FleetPartialLog, FleetPartsView, FleetPendingView, FleetProofView,
    FleetProofsRequest, FleetRegistration, FleetReportsView, FleetRestore, FleetSiteView, FleetView,
    RelayChannelView,
};
pub use groups::{GroupNodeView, GroupsView, NodeGroupView};
pub use inspection::{CapacityView, FailureView, NamespaceView, ServiceLogView, WarningView, WorkloadsView};
pub use intent::{
    AdoptableNode, AdoptableView, ApprovalsView, IntentState, IntentView, PlanRequest, PlanView, PlannedNode,
    PlannedStage, Says,
};
pub use join::{
    InviteRequest, JoinKey, JoinKeyClass, JoinLinkView, JoinRequestView, JoinStatusView, JoinSubmission,
};
pub use login::{LoginChallenge, LoginView, SsoLogin, SsoLogins, SsoPersonView};
pub use losses::{LossEffectView, LossesView, NodeLossView};
pub use maintenance::{
    CareView, DrainPolicyView, HealingNodeView, HealingView, MaintenancePolicyView, MaintenanceView,
    PendingUpdateView, UpdatesView,
};
pub use node::{NodeState, NodeUpgradeState, NodeUpgradeView, NodeView, WorkView};
pub use package::{PackageView, PackagesView};
pub use preflight::{
    BusyPort, PortHeard, PortWord, PreflightCause, PreflightChange, PreflightDiff, PreflightMissing,
    PreflightNode, PreflightPair, PreflightPort, PreflightRequest, PreflightRun, PreflightView,
};
pub use problem::Problem;
pub use queue::{QueueEntryView, QueueView};
pub use registries::{RegistriesView, RegistryNodeView, RegistryView};
pub use site::{
    AdminKeyView, AdminView, AgentUpgradeState, AgentUpgradeView, BundleProgress, BundleView, Counts,
    DoorView, Head, LinkView, RelayView, SiteView, StoredBackupView, VoterView,
};
pub use standing::{
    AlertRulesView, BackupTargetsView, ChannelView, CopyView, RuleView, ScheduleView, SignedChannelView,
    SilenceView, TargetView,
};
pub use token::TokenView;
pub use volumes::{
    NodeVolumesView, RepositoryView, RestoredVolumeView, VolumeBackupsView, VolumeCopyView,
    VolumeRestoreView, VolumeView,
};
