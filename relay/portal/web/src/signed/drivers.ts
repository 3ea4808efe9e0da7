// What each driver can do, as in consensus/model/src/basics/driver.rs. Code asks for a capability and does not compare names.

export interface Capabilities {
  /** Its clusters run Kubernetes. */
  kubernetes?: true;
  /** Its clusters have network settings. */
  networks?: true;
  /** Its clusters run stand-ins, so their nodes need no executor. */
  simulated?: true;
}

const DRIVERS = new Map<string | undefined, Capabilities>([
  ['kubeadm', { kubernetes: true, networks: true }],
  ['rehearsal', { simulated: true }],
]);

/** A driver that this release does not know has no capabilities. */
export const capabilities = (driver: string | undefined): Capabilities => DRIVERS.get(driver) ?? {};
