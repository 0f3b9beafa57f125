/** Collects what a restore has changed in some partitions, so that the log has one line for each kind of change. */
import type { Partition } from '../../chain/segment.ts'
import type { Outcome } from '../../cluster/outcome.ts'
import { listOf } from '../missing-records.ts'
import type { Change, Range } from './plan.ts'

const headings = {
  givenUp: 'missing, as the backups of their replicas are older than they are',
  lost: 'no backup has a safe copy of these records, although they may be older than all backups; see `tidelog cluster health`',
  fallbacks: 'restored from other segments than the newest metadata names',
  untrimmed:
    'the restore has undone a deletion, because the state that replaced these records is incomplete. If they had to be erased, repeat that',
  refused: 'the metadata has refused the restored segments',
}

export class RestoreReport {
  hasChanges = false
  readonly #items = new Map<keyof typeof headings, string[]>()

  add(name: string, before: Partition, { command, gaps, fallbacks }: Change, outcome: Outcome): void {
    this.hasChanges ||= outcome.ok || outcome.error === 'STALE'
    if (!outcome.ok) {
      if (outcome.error === 'INVALID') this.#note('refused', `${name} (${outcome.message})`)
      return
    }
    const text = ({ base, end }: Range) => `offsets ${base} to ${end - 1} of ${name}`
    for (const gap of gaps) this.#note(gap.breaksPromise ? 'lost' : 'givenUp', text(gap))
    const first = fallbacks[0]
    const last = fallbacks.at(-1)
    if (first && last) this.#note('fallbacks', text({ base: first.base, end: last.end }))
    if (command.logStartOffset < before.logStartOffset)
      this.#note('untrimmed', text({ base: command.logStartOffset, end: before.logStartOffset }))
  }

  log(warn: (message: string) => void): void {
    for (const [kind, items] of this.#items) warn(`${headings[kind]}: ${listOf(items)}`)
  }

  #note(kind: keyof typeof headings, item: string): void {
    if (!this.#items.get(kind)?.push(item)) this.#items.set(kind, [item])
  }
}
