//! Jobs and readiness of add-ons, against the same simulated kubectl.

use super::*;

#[tokio::test]
async fn a_job_runs_once_for_each_version() {
    let f = Fixture::new();
    let waits_for = async |objects: &[Value]| {
        let error = f.set(objects).await.unwrap_err();
        assert_eq!(error.remedy, "", "{error:?}");
        error.text
    };
    assert_eq!(waits_for(&[job("1")]).await, "Job shop/migrate has not finished and has no running pod");
    for (status, is_running) in [
        (json!({"active": 1, "ready": 0}), false),
        (json!({"active": 1, "ready": 1}), true),
        (json!({"active": 1}), true),
    ] {
        f.edit("migrate", "status", status);
        assert_eq!(JobProblem::is_running(&waits_for(&[job("1")]).await), is_running);
    }
    f.cluster().objects.remove("migrate");
    f.set(&[job("1")]).await.unwrap();
    assert_eq!(f.cluster().jobs_created, 1, "its time to live is over");

    waits_for(&[job("2")]).await;
    assert!(waits_for(&[job("3")]).await.contains("is being deleted"), "a changed Job is replaced");
    waits_for(&[job("3")]).await;
    assert_eq!(f.cluster().jobs_created, 3);

    let [_, settings, front] = shop();
    assert!(waits_for(&[job("3"), settings]).await.contains("not finished"), "it goes on running");
    f.end_job("Complete");
    let next = [job("3"), front];
    assert!(waits_for(&next).await.contains("is being deleted"));
    waits_for(&next).await;
    f.end_job("Complete");
    f.set(&next).await.unwrap();
    assert_eq!(f.cluster().jobs_created, 4);
}

#[tokio::test]
async fn a_failed_job_is_reported_after_it_is_gone() {
    let f = Fixture::new();
    f.set(&[job("1")]).await.unwrap_err();
    f.end_job("Failed");
    for _ in 0..2 {
        let error = f.set(&[job("1")]).await.unwrap_err();
        assert!(error.text == "Job shop/migrate has failed" && !error.remedy.is_empty(), "{error:?}");
        f.cluster().objects.remove("migrate");
    }
    assert_eq!(f.cluster().jobs_created, 1);
}

#[tokio::test]
async fn a_job_that_an_older_release_ran_does_not_run_again() {
    for is_gone in [false, true] {
        let f = Fixture::new();
        f.set_as_before(&[job("1")]);
        f.end_job("Complete");
        f.cluster().objects.retain(|name, _| !is_gone || name != "migrate");
        f.set(&[job("1")]).await.unwrap();
        assert_eq!(f.cluster().jobs_created, 1);
    }
}

#[tokio::test]
async fn somebody_elses_job_is_not_replaced() {
    let f = Fixture::new();
    let uid = f.create(&job("theirs"));
    let error = f.set(&[job("1")]).await.unwrap_err();
    assert!(error.text.ends_with("The Job is invalid: spec.template: field is immutable"), "{error:?}");
    assert!(error.remedy.contains("another name"), "{error:?}");
    f.set(&[]).await.unwrap();
    assert_eq!(f.cluster().objects["migrate"]["metadata"]["uid"], uid);
}

#[tokio::test]
async fn an_add_on_waits_while_no_pod_of_its_version_is_ready() {
    let (f, mut web) = (Fixture::new(), object("apps/v1 Deployment shop/web"));
    web["spec"]["replicas"] = 2.into();
    let manifest = [web];
    assert_eq!(
        f.set(&manifest).await,
        Err(StepError::waiting("Deployment/web has 0 of 2 pods ready".to_owned()))
    );
    f.edit("web", "status", json!({"replicas": 3, "updatedReplicas": 1, "readyReplicas": 2}));
    assert!(f.set(&manifest).await.is_err(), "only the old pods are ready");
    f.edit("web", "status", json!({"replicas": 2, "updatedReplicas": 2, "readyReplicas": 1}));
    f.set(&manifest).await.unwrap();
}

#[test]
fn messages_have_no_objects_or_patches() {
    let output = r#"{
    "data": {"key": "invented"}
}
Error from server (Invalid): error when applying patch:
{"spec":{"selector":{"matchLabels":{"a":"c"}}}}
to:
Resource: "apps/v1, Resource=deployments", GroupVersionKind: "apps/v1, Kind=Deployment"
Name: "d", Namespace: "a"
for: "STDIN": error when patching "STDIN": Deployment.apps "d" is invalid: spec.selector: Invalid value: v1.LabelSelector{}: field is immutable"#;
    assert_eq!(errors(output), r#"Deployment.apps "d" is invalid: spec.selector: field is immutable"#);
    for output in ["", "The connection to the server 127.0.0.1:6444 was refused", "a deleted b\nForbidden"] {
        assert!(!only_unknown_kinds(output), "{output}");
    }
}
