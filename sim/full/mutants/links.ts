/** Planted bugs in links and their promotion. */
import type { NodesMutant } from './mutant.ts'

function planted(
  name: string,
  kinds: readonly string[],
  file: string,
  find: string,
  replace: string,
  scenario = 'links-faults',
): NodesMutant {
  return { name, scenario, seedsMax: 16, kinds, edits: [{ file: `src/${file}`, find, replace }] }
}

export const linkMutants = [
  planted(
    'a leader accepts linked batches that do not continue at its log end',
    ['link stopped'],
    'services/links/linked-partition.ts',
    'if (expectedEnd !== end)',
    'if (expectedEnd > end)',
  ),
  planted(
    'a promotion leaves transactions open',
    ['transaction left open', 'local producer refused'],
    'services/links/linked-partition.ts',
    'const markers = this.#aborts(end)',
    'const markers = this.#aborts(end).slice(0, -1)',
  ),
  planted(
    'a promotion records the end offset before it writes its markers',
    ['transaction left open', 'local producer refused', 'wrong batch', 'offset beyond the copy'],
    'services/links/linked-partition.ts',
    'return refusal ?? { offset: end + markers.length, leaderEpoch }',
    'return { offset: end, leaderEpoch }',
  ),
  planted(
    'no broker finishes a promotion whose command was interrupted',
    ['not promoted'],
    'services/links/node-links.ts',
    'led[0]?.index === 0',
    'led[0]?.index === -1',
  ),
  planted(
    "a local producer is checked against the source's with the same id",
    ['local producer refused'],
    'engine/partition/appends.ts',
    '{ copiedEnd: this.#state.copiedEnd }',
    '{ copiedEnd: 0 as Offset }',
  ),
  planted(
    'a linked topic accepts local producers',
    ['link stopped', 'local producer refused'],
    'engine/partition/appends.ts',
    'if (isLinked(this.#state.deps.settings()) && batch.isCopy !== true)',
    'if (false)',
  ),
  {
    ...planted(
      'a coordinator accepts stale offsets from a slower link process',
      ['offset moved back'],
      'services/links/group-offsets.ts',
      'isCopied && one.replaces === offset',
      'isCopied',
    ),
    seed: 35,
  },
  planted(
    'a planned promotion does not wait for the last records',
    ['records skipped', 'offset not copied'],
    'link/promotion.ts',
    'const first = await checkSource(copier, ends)',
    'const first = { ends, groups: [], problems: [], remarks: [], isComplete: true }',
  ),
  planted(
    'a link leaves transactions open across deleted offsets',
    ['wrongly committed'],
    'services/links/linked-partition.ts',
    'deleted > 0 ? this.#aborts(end) : []',
    'this.#aborts(end).slice(0, 0)',
    'links-outage',
  ),
  planted(
    'a new coordinator forgets which offsets a link wrote',
    ['offset not copied'],
    'coordinator/groups/model/offsets-format.ts',
    'return body.isCopied ?',
    'return false ?',
    'links-outage',
  ),
  planted(
    'a link counts the retention of tombstones from its own start',
    ['tombstones missed'],
    'link/linked-topics.ts',
    'sentMs - result.completeAgeMs',
    'sentMs',
    'links-tombstones',
  ),
]
