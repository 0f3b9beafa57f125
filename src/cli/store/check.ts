/** `tidelog store check`: tests which required behaviours an object store has. */
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { checkStore, type Finding, type StoreCheckName } from '../../platform/store/check.ts'
import { openStore } from '../../platform/store/open.ts'
import { CliError } from '../terminal/failure.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { show, tableOf } from '../terminal/output.ts'

/** For each test of the object store, the tidelog feature that does not work if the test fails. */
const neededBy: Readonly<Record<StoreCheckName, string>> = {
  'reads back': 'everything',
  'checks sums': 'nothing',
  'short ends': 'nothing',
  'only new': 'diskless topics',
  deletes: 'retention',
  'no versions': 'freeing space',
}

export async function checkStoreAt(
  url: string,
  { output, races }: OutputFlags & { readonly races?: number },
): Promise<void> {
  const store = await openStore(url, process.env)
  if (store === null) throw new TidelogError('USAGE', 'off is not a store; name a bucket or a directory')
  try {
    const findings = await checkStore(store, undefined, { races })
    await show(output, {
      data: findings.map(({ what, isGood, sentence }) => ({
        try: what,
        good: isGood,
        neededBy: neededBy[what],
        sentence,
      })),
      names: () => findings.filter(({ isGood }) => isGood).map(({ what }) => what),
      table: () => tableOf(columns, findings),
    })
    const unfit = findings.find(({ what, isGood }) => (what === 'reads back' || what === 'deletes') && !isGood)
    if (unfit !== undefined)
      throw new CliError(exitCodes.runtime, `this store is not suitable for tidelog: ${unfit.sentence}`)
  } finally {
    await store.close()
  }
}

const columns = [
  { title: 'try', of: ({ what }: Finding) => what },
  { title: 'result', of: ({ isGood }: Finding) => (isGood ? 'good' : 'no') },
  { title: 'needed by', of: ({ what }: Finding) => neededBy[what] },
  { title: 'what it means', of: ({ sentence }: Finding) => sentence },
]
