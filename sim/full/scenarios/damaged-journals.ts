/** A scenario in which corruption takes the newest Raft entries from the journals of voters. */
import { ropeOf } from '../../../src/base/rope.ts'
import type { FileSystem } from '../../../src/io/testing/file-system.ts'
import { journalFolder } from '../../../src/log/disk/paths.ts'
import {
  decodeFileHeader,
  encodeEntryHeader,
  encodeGroupHeader,
  entryHeaderBytes,
  entryKinds,
  noEntriesChecksum,
} from '../../../src/log/journal/journal-format.ts'
import { JournalFileParser, type Reads } from '../../../src/log/journal/journal-walk.ts'
import { startLimitMs } from '../cluster.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { allServe, beginLedger, giveUpLostSegments, mustHeal, recoverCluster } from './losses.ts'

const topic = 'committed-by-two'

export const damagedJournals: NodesScenario = {
  name: 'nodes-damaged-journals',
  title: 'a voter loses a committed change to corruption, and returns with one that lags: they wait for the third',
  fiveShare: 0,
  storeShare: 0,
  isUnhurried: true,
  hasOwnClients: true,
  run: async run => {
    const { prng } = run
    const ledger = await beginLedger(run)
    const [sound = 1, damaged = 2, lagging = 3] = run.shuffledNodeIds()
    ledger.stop()
    await run.pass(2000)
    await run.stop(lagging)
    await run.pass(3000)
    await run.createTopic(topic, 1, {})
    // The mark that follows the entry proves that it was durable.
    await run.pass(200)
    for (const nodeId of [sound, damaged]) run.kill(nodeId)
    const isWhole = !corrupt(run, damaged, Buffer.from(topic))
    for (const nodeId of [damaged, lagging]) run.start(nodeId)
    if (!isWhole) await waitInVain(run, { sound, damaged, lagging })
    if (!isWhole && prng.chance(0.3)) {
      run.forgetMetadata()
      await recoverCluster(run, [damaged, lagging], [sound])
      await run.format(sound, 'joins')
      run.start(sound)
      await allServe(run)
      await giveUpLostSegments(run)
      await ledger.check(({ replicas, isRelaxed }) => (replicas > 2 && !isRelaxed ? 'it has other replicas' : null))
      return mustHeal(run)
    }
    run.start(sound)
    await allServe(run)
    await run.pass(1000)
    if (!run.isBroken && run.engines.some(engine => engine.topicByName(topic) === undefined))
      return run.broken('lost', `topic ${topic}, although node ${sound} had it`)
    // Once it has caught up, the damaged node makes a majority again, also after a restart.
    for (const nodeId of [sound, damaged]) await run.stop(nodeId)
    run.start(damaged)
    if (!(await run.until(() => run.engines.length === 2, startLimitMs)) && !run.isBroken)
      return run.broken('no start', `node ${damaged} still counts as damaged`)
    run.start(sound)
    await allServe(run)
    await ledger.check(({ isRelaxed }) => (isRelaxed ? null : 'no record was corrupt'))
    await mustHeal(run)
  },
}

/** The two must elect nobody, however often the damaged one restarts, and both must name the node to start. */
async function waitInVain(run: NodesRun, { sound, damaged, lagging }: Record<'sound' | 'damaged' | 'lagging', number>) {
  const { prng } = run
  const nodeOf = (nodeId: number) => run.machine(nodeId).incarnation?.engine?.node
  const isLed = () => [damaged, lagging].some(nodeId => (nodeOf(nodeId)?.leader ?? null) !== null)
  for (let count = prng.between(0, 3); count > 0; count--) {
    await run.until(isLed, prng.pick([5, 50, 2000]) * prng.float())
    run.losePower(damaged)
    run.start(damaged)
  }
  if (prng.chance(0.5)) {
    // As if the journal had reused the corrupt file: the entries are gone without a trace.
    await run.until(() => nodeOf(damaged) !== undefined, startLimitMs)
    run.kill(damaged)
    eraseTraces(run.machine(damaged).files)
    run.start(damaged)
  }
  const advises = (nodeId: number) =>
    run.machine(nodeId).incarnation?.engine?.recovery.watch.advice?.includes(`Start node ${sound} `) === true
  await run.poll(() => isLed() || [damaged, lagging].every(advises), 100, startLimitMs)
  if (run.isBroken) return
  if (isLed()) run.broken('damaged majority', `nodes ${damaged} and ${lagging} have elected a controller`)
  else if (![damaged, lagging].every(advises)) run.broken('silent survivor', `no advice names node ${sound}`)
}

/** Flips a bit in each Raft write from the one that has `text`. Returns false if a snapshot has replaced that one. */
function corrupt(run: NodesRun, nodeId: number, text: Buffer): boolean {
  const machine = run.machine(nodeId)
  const writes = raftWrites(machine.files)
  const first = writes.findIndex(({ body }) => body.includes(text))
  const isSaved = machine.files.exists('metadata') && machine.files.peek('metadata').includes(text)
  if (first < 0 || isSaved) return false
  for (const { path, position } of writes.slice(first)) machine.files.flip(path, position, 1)
  // Sole replicas take no appends without the flag, as the node cannot know what the corrupt entries were.
  machine.acceptsDataLoss = machine.mayReportDamage = true
  run.count('journals damaged')
  return true
}

/** Turns the corrupt entries into valid ones that mean nothing: cuts of a segment that does not exist. */
function eraseTraces(files: FileSystem): void {
  for (const path of files.walk(journalFolder)) {
    const bytes = Buffer.from(files.peek(path))
    for (const { header: group, entries, salt } of groupsOf(bytes).filter(({ isIntact }) => !isIntact)) {
      for (const { header, at, body } of entries.filter(({ isIntact }) => !isIntact)) {
        const cut = { ...header, kind: entryKinds.cut, segmentId: 2 ** 40 }
        encodeEntryHeader(bytes, group.position + at, cut, ropeOf(body))
      }
      encodeGroupHeader(bytes, group.position, { ...group, entriesChecksum: noEntriesChecksum }, salt)
    }
    files.poke(path, bytes)
  }
}

function raftWrites(files: FileSystem) {
  const writes = files.walk(journalFolder).flatMap(path =>
    groupsOf(files.peek(path)).flatMap(group =>
      group.entries.map(({ header, at, body }) => {
        return { ...header, path, body, position: group.header.position + at + entryHeaderBytes }
      }),
    ),
  )
  const ofRaft = writes.filter(({ kind }) => kind === entryKinds.raftEntry || kind === entryKinds.raftState)
  return ofRaft.sort((a, b) => a.sequence - b.sequence)
}

function groupsOf(bytes: Buffer) {
  const header = decodeFileHeader(bytes)
  if (header === null || 'unknownVersion' in header) return []
  const parser = new JournalFileParser({ seq: header.fileSeq, salt: header.salt, bytes: header.fileBytes }, null)
  const read = <T>(reads: Reads<T>): T => {
    let next = reads.next()
    while (next.done !== true) next = reads.next(bytes.subarray(next.value.position).subarray(0, next.value.length))
    return next.value
  }
  const groups = []
  for (let step = read(parser.next()); step.is !== 'end'; step = read(parser.next())) {
    if (step.is === 'group') groups.push({ ...step, salt: header.salt })
  }
  return groups
}
