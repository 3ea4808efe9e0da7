//! Every reason why something waits. Clients of all releases print the subject (a node, a cluster, an intent or
//! "upgrade") and then the text, so a text begins with its verb.

crate::basics::words::messages! {
    // Nodes.
    unauthorized() "waits for an administrator to authorize it";
    not_connected() "is authorized, but its agent has not connected yet";
    quarantined() "is quarantined: two machines use its key; reset one of them, then authorize it again";
    silent(time) "is silent: no report for {time}";
    unreachable() "is gone: most voters cannot reach it";
    unhealthy(unit, state) "is unhealthy ({unit} {state})";
    too_old_for_address(symptom, host) "{symptom}, and the agent of {host} is too old to follow a change of address";
    unregistered() "is not registered in Kubernetes";
    not_ordered() "waits for its order from the leader";
    not_started() "waits for its agent to start the next step";
    step(n, total, title, stage) "is at step {n} of {total}, {title} ({stage} stage)";
    step_failed(stage, attempts, cause) "cannot {stage}: {cause} ({attempts})";
    for_step(host, n, total, title, stage) "waits for {host}: step {n} of {total}, {title} ({stage} stage)";
    for_node(host, reason) "waits for {host}, which {reason}";
    for_report(host) "waits for {host} to report its progress";
    for_removal(host) "waits until {host} has left the control plane";
    // Faults of etcd. Each continues the sentence about its symptom.
    member_lost(symptom, host) "{symptom}, and its etcd member has not recovered (see `qb node logs {host} etcd`). The other members have all data, so replace this one";
    member_damaged(symptom, host) "{symptom}, and the etcd member of {host} has damaged data. The other members have all data, so replace that one";
    no_quorum(symptom) "{symptom}, and etcd has no quorum";
    quorum_away(symptom, host, cluster) "{symptom}, and the agent of {host} does not answer, so etcd may have no quorum. Check that machine. Only if most control plane machines are lost, run `qb cluster recover {cluster}`";
    quorum_lost(symptom, host) "{symptom}, and etcd has lost its quorum. Unless `qb node logs {host} etcd` shows a cause that you can correct, restore a backup, which loses all later changes";
    majority_lost(symptom) "{symptom}, and etcd has lost its quorum. Unless its other members can be repaired, continue with the data of one that is left";
    member_replacing(reason) "is replacing its etcd member: {reason}";
    member_not_replaced(symptom, reason) "{symptom}, and its etcd member was not replaced, because {reason}";
    no_backup(symptom) "{symptom}, and etcd has lost its quorum. No control plane node has a backup: recreate the cluster from a copy with `qb backup adopt`";
    // Nodes that leave.
    removal_revoked(host) "cannot be removed: {host} was revoked";
    leave_order(cluster) "waits for its order to leave {cluster}";
    removal_queued(host, cluster) "waits for {host} to remove it from {cluster}";
    removal(host, progress) "is being removed by {host}: {progress}";
    removal_failed(cause) "is still in the cluster: {cause}";
    removal_turn(host) "waits for {host}: control plane nodes change one at a time";
    removal_quorum(host, n, total) "waits for {host} to come back: etcd would have no quorum, with {n} of {total} members reachable";
    no_remover(cluster) "waits until a control plane node of {cluster} is reachable";
    // Clusters.
    empty(n) "waits for nodes: it has none, the pool has {n}";
    unplaced() "waits for the leader to choose its nodes";
    pool_too_small(n, total) "waits for free nodes: {n} in the pool, {total} wanted";
    not_in_pool(host, status) "waits for {host}, which is not in the pool ({status})";
    revoked(host) "cannot attach {host}, which was revoked";
    unplaceable(cause) "cannot attach the nodes: {cause}";
    last_node() "waits for the attach to finish";
    preflight(nodes) "waits for preflight of {nodes}";
    preflight_failed(code, host, finding) "is blocked by preflight: {code} {host}: {finding}";
    no_control_plane(nodes) "has {nodes}, but no control plane";
    restore_order() "waits for the leader to order the restore";
    degraded(cause) "is degraded: {cause}";
    starting(component) "waits for {component}";
    restarting(host, reason) "waits for a planned restart: {host} {reason}";
    no_health_check() "waits for the next Kubernetes health check";
    addon_not_applied(addon, cause) "cannot apply add-on {addon}: {cause}";
    addon_not_removed(addon, cause) "cannot remove add-on {addon}: {cause}";
    labels_not_set(cause) "cannot set node labels or taints: {cause}";
    // Upgrades of clusters.
    images(host, version) "waits until {host} has the images of {version}";
    images_failed(version, host, cause) "waits for the images of {version} on {host}: {cause}";
    provide_bundle(cluster) "push the bundle again with `qb bundle push FILE`, after `qb bundle trust NAME KEY` if its publisher is not trusted; or stop the upgrade: qb cluster halt {cluster}";
    upgrade_stopped(version, cause) "has a halted upgrade to {version}: {cause}";
    upgrade_failed(version, host, cause) "has a halted upgrade to {version}, which failed on {host}: {cause}. {host} was rolled back: correct this before you continue (see `qb node logs {host} qb-exec`)";
    until_healthy(host) "waits until {host} is healthy";
    upgrade_order() "waits for the leader to order the next node";
    // Intents.
    held() "is held: the key that signed its intent was revoked as compromised";
    restored() "waits until an owner resumes the restored site";
    unsigned(more_signatures, admins) "needs {more_signatures} ({admins} can sign)";
    no_signer(more_signatures, role) "needs {more_signatures}, but the site has no other {role}: qb admin add";
    // Upgrades of agents.
    agents_left(n, nodes, version) "waits for {n} of {nodes} to run {version}";
    agents_stopped(version, cause) "to {version} is halted: {cause}";
    agent_failed(version, host, reason) "to {version} is halted: {host} {reason}";
    agent_restarting(host, version) "waits for {host} to come back with {version}";
    agent_on_trial(host, version, time) "waits until {host} has run {version} for {time}";
    agent_quorum(host) "waits for unreachable voters: restarting {host} would break the quorum";
    voters_changing() "waits for a change of voters to end";
    agent_unreachable(host) "waits for {host}, which is unreachable";
    agent_busy(host) "waits for {host}, which is busy with a change to its cluster";
    // Maintenance. Clients print "waits" before these.
    no_window() "for a maintenance window, but the site has none";
    window_held() "for an owner to set the site's window again, because a stolen key set it: qb node policy";
    stays_on() "for a new order: it was started after this one, so it stays on";
    after_node(host) "for {host}";
    no_consent() "for consent on site: run `sudo touch /etc/qb/consent` on any machine";
    after_order(name) "for the maintenance {name}, which was ordered earlier";
    order_ended() "for a new order: this one has expired or was cancelled";
    until_joined(cluster) "until it has joined {cluster}";
    after_failure(host) "because {host} has failed";
    for_voter(host) "for the voter {host}, which is unreachable";
    for_joining(host) "until the control plane node {host} has joined or is detached";
    for_control_plane(host, reason) "for the control plane node {host}, which {reason}";
    for_cluster(cluster) "until the upgrade or restore of {cluster} has finished";
    for_new_certificates(cluster) "until the rotation of {cluster} has paused or finished";
    // Permits. These follow "waits", too.
    behind(operation, host) "for the {operation} of {host}";
    for_etcd_member(host) "for {host}, whose etcd member is down: etcd would lose its quorum";
    for_api_server(host) "for {host}, whose API server is down: no API server would be left";
    for_workers(host, workers, n) "for {host}: the cluster has {workers} down, and at most {n} may be unavailable";
    for_cordoned(host, workers) "for {host}, which is cordoned: at most {workers} may be unavailable";
    for_zone(host) "for {host}, whose zone has no worker left: another zone would lose its last one";
    for_agent(host) "for the agent of {host} to answer";
    for_window() "for its maintenance window";

    // Rotations of certificate authorities.
    rotation_step(n, total, step) "is at step {n} of {total} ({step})";
    rotation_waits(n, total, step, why) "is at step {n} of {total} ({step}): {why}";
    rotation_failed(step, cause) "cannot take the step {step}: {cause}";
    rotation_taken(n, total, step) "has nothing left to do in step {n} of {total} ({step})";
    rotation_after(host, n, total, step) "waits for {host} in step {n} of {total} ({step})";
    rotation_pause(time) "uses its new certificates, and accepts the old ones for {time} more";
    rotation_blocked() "waits with its rotation until etcd is restored, or a member has left it";
    for_rotation(host, reason) "rotates its certificate authorities: {host} {reason}";
}

#[cfg(test)]
mod tests {
    use crate::basics::words::tests::{assert_golden, samples};

    #[test]
    fn waiting_reasons_match_the_golden_file() {
        assert_golden("waiting.txt", samples(super::MESSAGES));
    }
}
