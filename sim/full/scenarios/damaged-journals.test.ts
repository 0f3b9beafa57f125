import assert from 'node:assert/strict'
import { it } from 'node:test'
import { type NodesScenario, runNodes } from '../run.ts'
import { damagedJournals } from './damaged-journals.ts'
import { allServe, beginLedger, recoverPartitions } from './losses.ts'

it(damagedJournals.title, async () => {
  const { anomalies, counts } = await runNodes({ seed: 1, scenario: damagedJournals })
  assert.deepEqual(anomalies, [])
  assert.equal(counts.get('journals damaged'), 1)
})

it('a node that returns after a forced recovery logs the acknowledged offsets that it discards', async () => {
  const unnamed: string[] = []
  let discarded = 0
  const scenario: NodesScenario = {
    ...damagedJournals,
    fiveShare: 1,
    run: async run => {
      const ledger = await beginLedger(run)
      const book = ledger.books.find(({ replicas }) => replicas === 3) ?? assert.fail('there is a topic')
      const chainOf = () => run.metadata?.partition(book.id)?.chain ?? []
      const open = chainOf().at(-1) ?? assert.fail('there is a segment')
      const [lagging = 1, second = 2] = open.replicas.map(({ nodeId }) => nodeId).filter(one => one !== open.writer)
      run.hang(lagging, [open.writer], 1000)
      await run.pass(300)
      ledger.stop()
      for (const nodeId of [open.writer, second]) run.kill(nodeId)
      await run.pass(5000)
      const survivors = run.nodeIds.filter(nodeId => nodeId !== open.writer && nodeId !== second)
      await recoverPartitions(run, survivors)
      for (const nodeId of [open.writer, second]) run.start(nodeId)
      await allServe(run)
      await run.pass(3000)
      const { end, sealReason } = chainOf().find(({ id }) => id === open.id) ?? open
      if (end === null || sealReason !== 'forced recovery' || book.isRelaxed) return
      const said = run.machine(second).warnings.join()
      const [, from, to] = RegExp(`discards .* offsets (\\d+) to (\\d+) of ${book.name}`).exec(said) ?? []
      for (const { offset } of book.acknowledged.filter(({ offset }) => offset >= end)) {
        discarded++
        if (!(Number(from) <= offset && offset <= Number(to))) unnamed.push(`offset ${offset}: ${said}`)
      }
    },
  }
  for (let seed = 1; seed <= 20 && discarded === 0; seed++)
    assert.deepEqual((await runNodes({ seed, scenario })).anomalies, [])
  assert.ok(discarded > 0, 'no seed has lost a record')
  assert.deepEqual(unnamed, [])
})
