// The commands that a page shows. They name their site, since the terminal that they are pasted into may have another current one.

import { isName } from '../signed/names.ts';
import { route } from './app.ts';

const ON_A_SITE = 'admin|agent|alert|apply|audit|backup|bundle|cluster|doctor|events|heal|intent|kubectl|node|package|policy|portal|preflight|recovery|relay|session|site(?! create| list| use| rename| forget)|sso|support|token';
/** A quoted argument or a noun ("the qb agent"), which stay as they are; or the start of a command that names no site. */
const COMMAND = new RegExp(` '[^']*'|\\b(?:a|[Tt]he|[Tt]his) qb |(?<![\\w/.-])(qb) (?=(?:${ON_A_SITE})\\b)(?!(?:(?! qb )[^'\`;])* --(?:sites?|all-sites)\\b)`, 'g');

/** Adds `--site` to each command in a text. The name may come from a link, so an invalid one never reaches a shell. */
export const withSite = (text: string, site: string | null = route.value.site): string =>
  site === null ? text : text.replace(COMMAND, (match, qb) => (qb ? `qb --site ${isName(site) ? site : 'SITE'} ` : match));

const PROGRAM = /^(sudo|qb|qb-\w+|kubectl|\w+ctl|firewall-cmd|ufw|nft|ip|iptables\S*|ss|apt|apt-get|dnf|zypper|grubby|modprobe|semodule|swapoff|mount|chmod|du|ls|tail|echo|printf) /;
/** What no command has outside of quotes. */
const PROSE = /`| \(| (the|that|this|which|its?|is|has|your|shows|lists|keeps|cannot|does|with|without|for|then|and|or|if|again)( |$)/;

/** A text of the same length in which quoted arguments hold no words or punctuation. */
const masked = (text: string): string => text.replace(/(?<=[ =])(?:'[^']*'|"[^"]*"|\\')+|(?<=`)[^`]+(?=`(?:\W|$))/g, (quoted) => '_'.repeat(quoted.length));

export interface RemedyPart {
  text: string;
  /** Whether it runs as it is. */
  isCommand: boolean;
}

/** Splits a remedy such as `qb agent list, or qb agent stop` into commands and the prose around them. What is in doubt is prose. */
export function remedyParts(remedy: string): RemedyPart[] {
  const spans: { from: number; to: number; isCommand: boolean }[] = [];
  const add = (from: number, to: number, isCommand: boolean): void => {
    const last = spans.at(-1);
    // A shell runs two commands with a semicolon between them, but not with a comma.
    if (last?.isCommand === isCommand && (!isCommand || remedy[last.to] === ';')) last.to = to;
    else if (from < to) spans.push({ from, to, isCommand });
  };
  for (const { 1: clause = '', index } of masked(remedy).matchAll(/(.+?)(?:[,;] |$)/gs)) {
    const lead = /^(.*: )?((or|and|then|otherwise|run) )*/.exec(clause)?.[0] ?? '';
    const rest = clause.slice(lead.length);
    const isCommand = PROGRAM.test(rest) && !PROSE.test(rest);
    if (isCommand && lead) add(index, index + lead.length - 1, false);
    add(isCommand ? index + lead.length : index, index + clause.length, isCommand);
  }
  return spans.map(({ from, to, isCommand }) => ({ text: remedy.slice(from, to), isCommand }));
}
