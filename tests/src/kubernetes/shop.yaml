# The workload of shop.rs, which replaces IMAGE. Nothing here says where a pod runs, or shortens a timer of Kubernetes.
{apiVersion: v1, kind: Namespace, metadata: {name: checkout}}
---
{apiVersion: v1, kind: Service, metadata: {name: prices}, spec: {selector: {app: prices}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: till}, spec: {selector: {app: till}, ports: [{port: 8080}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prices}
spec:
  selector: {matchLabels: {app: prices}}
  template:
    metadata: {labels: {app: prices}}
    spec:
      containers:
      - name: prices
        image: IMAGE
        command: [sh, -c, "trap exit TERM; busybox httpd -f -p 8080 -h /etc & wait"]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: till}
spec:
  serviceName: till
  selector: {matchLabels: {app: till}}
  template:
    metadata: {labels: {app: till, qb.io/fence: "on"}}
    spec:
      volumes: [{name: logs, hostPath: {path: /srv/checkout, type: DirectoryOrCreate}}]
      containers:
      - name: till
        image: IMAGE
        volumeMounts: [{name: logs, mountPath: /logs}]
        command:
        - sh
        - -c
        - |
          trap exit TERM; started=$EPOCHREALTIME
          busybox httpd -f -p 8080 -h /etc &
          while :; do echo $EPOCHREALTIME $started . >>/logs/writes; busybox sleep 0.5; done
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: customer}
spec:
  selector: {matchLabels: {app: customer}}
  template:
    metadata: {labels: {app: customer}}
    spec:
      tolerations: [{operator: Exists}]
      volumes: [{name: logs, hostPath: {path: /srv/checkout, type: DirectoryOrCreate}}]
      containers:
      - name: customer
        image: IMAGE
        volumeMounts: [{name: logs, mountPath: /logs}]
        command:
        - sh
        - -c
        - |
          trap exit TERM
          ask() { log=$1 begun=$EPOCHREALTIME; shift; busybox timeout 2 busybox "$@"; echo $begun $? . >>/logs/$log; }
          while busybox sleep 0.5; do (
            ask dns nslookup -type=a prices.checkout.svc.cluster.local. &
            ask prices wget -q -O - http://prices:8080/hostname &
            ask till wget -q -O - http://till:8080/hostname &
          ) done >/dev/null 2>&1
