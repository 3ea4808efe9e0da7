// What a remedy offers to copy runs as it is.

import './window.ts';
import assert from 'node:assert/strict';
import test from 'node:test';
import { createElement } from 'preact';
import { render } from 'preact-render-to-string';
import { route } from '../src/state/app.ts';
import { Remedy } from '../src/ui/parts.tsx';

route.value = { ...route.value, site: null };

/** The text of a remedy, with each command that can be copied in brackets. */
const shown = (children: string): string =>
  render(createElement(Remedy, { children }))
    .replace(/<code>(.*?)<\/code>/g, '[$1]').replace(/ ?(<[^>]*>)+/g, ' ')
    .replaceAll('&quot;', '"').replaceAll('&amp;', '&').trim();

test('a command stays whole', () => {
  for (const command of [
    'qb site status; qb site queue',
    'qb cluster detach a h1 && qb cluster attach a --control-plane h1',
    'qb alert silence disk --reason \'the disk, or its cable; see `log`\'',
    'qb node policy --window "sat, sun 2-5 UTC"',
  ]) assert.equal(shown(command), `[${command}]`);
  for (const command of ["iptables-save -c | grep -E 'DROP|REJECT'", 'apt update && apt install linux-image-$(uname -r)', 'ufw route allow to 10.0.0.0/8'])
    assert.equal(shown(`on h1: ${command}`), `On h1 [${command}]`);
});

test('prose is not copied with a command', () => {
  const cases = {
    'qb agent list, or qb agent stop': '[qb agent list] or [qb agent stop]',
    'qb cluster halt a, then upgrade with a new bundle; or take this one with --ignore X': '[qb cluster halt a] then upgrade with a new bundle; or take this one with --ignore X',
    'qb bundle trust a b, which an owner signs; `qb bundle verify f` shows the key': '[qb bundle trust a b] which an owner signs; `qb bundle verify f` shows the key',
    'qb cluster set a open-firewall=on; or on h1: ufw allow 1/tcp': '[qb cluster set a open-firewall=on] or on h1: [ufw allow 1/tcp]',
    'on h1: du -xhd2 /var | sort -h | tail, then free up space': 'On h1 [du -xhd2 /var | sort -h | tail] then free up space',
    'on h1: timedatectl set-ntp true; if that fails: dnf install chrony': 'On h1 [timedatectl set-ntp true] if that fails: [dnf install chrony]',
    'on h1: reboot if the kernel was upgraded; otherwise dnf install k': 'On h1: reboot if the kernel was upgraded; otherwise [dnf install k]',
    'on h1: upgrade its distribution, or its kernel': 'On h1: upgrade its distribution, or its kernel',
  };
  for (const [remedy, expected] of Object.entries(cases)) assert.equal(shown(remedy), expected);
});

test('a sentence that begins with a program is not a command', () => {
  for (const sentence of [
    'qb keeps trying; correct the cause, or set another version or remove the add-on',
    'qb site status shows which voters are reachable',
    'qb-agent identity reset on that host, then authorize it again',
    'qb removes nothing without the record: run `kubeadm reset -f` on this host, then restart it',
    'qb cluster attach a -n 3 --control-planes 1 (or 3, or 5)',
    "qb key list shows your keys, qb admin list the site's",
  ]) assert.equal(shown(sentence), sentence);
});
