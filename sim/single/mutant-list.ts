/**
 * The planted bugs of the single-node simulator. Each is a mistake that a careful engineer could make, or one that was
 * made (docs/internals/found-bugs.md). `seedsMax` is a generous bound: one or two seeds usually find the bug.
 */
import type { Fault } from '../../src/io/testing/disk.ts'
import type { Edit, Mutant } from './mutant.ts'
import { transactionMutants } from './transaction-mutants.ts'

const lie: Fault = { lie: true }

export const mutants: readonly Mutant[] = [
  {
    name: 'acknowledges before the sync (the disk lies)',
    scenario: 'power-losses',
    seedsMax: 20,
    bug: { disk: ({ kind, path }) => (/sync/i.test(kind) && path.startsWith('journal/') ? lie : null) },
  },
  {
    name: 'acknowledges before the sync',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: {
      edits: [
        {
          file: 'src/log/partition-log.ts',
          find: 'if (this.isRelaxed) this.options',
          replace: 'this.options',
        },
        { file: 'src/log/journal/journal.ts', find: 'isEager: entries.some(isEager)', replace: 'isEager: true' },
      ],
    },
  },
  {
    name: 'replays stale writes from the previous use of a recycled journal file',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: {
      edits: [
        {
          file: 'src/log/journal/journal-files.ts',
          find: 'const salt = this.#random.bytes(4).readUInt32BE(0)',
          replace: 'const salt = 7',
        },
        { file: 'src/log/journal/journal-walk.ts', find: 'group.fileSeq !== file.seq || ', replace: '' },
        {
          file: 'src/log/journal/journal-walk.ts',
          find: 'this.#expected === null || header.groupSeq === this.#expected',
          replace: 'true',
        },
      ],
    },
  },
  {
    name: 'truncates the journal below its durable position',
    scenario: 'rot',
    seedsMax: 200,
    bug: edit(
      'log/journal/journal-replay.ts',
      '#laterGroup(index: number, { header, later }: GroupStep): Promise<number | null> {',
      '#laterGroup(index: number, { header, later }: GroupStep): Promise<number | null> { if (index >= 0) return null',
    ),
  },
  {
    name: 'trims the journal before the checkpoint is durable',
    scenario: 'power-losses',
    seedsMax: 200,
    bug: {
      edits: [
        {
          file: 'src/log/log-manager.ts',
          find: '    await saveCheckpointTable(this.io.disk, ++this.#tableNumber, {',
          replace:
            '    const first = this.files.live[count]?.seq ?? 0\n    await this.files.free(count)\n    await saveCheckpointTable(this.io.disk, ++this.#tableNumber, {',
        },
        {
          file: 'src/log/log-manager.ts',
          find: 'fromFileSeq: this.files.live[count]?.seq ?? 0',
          replace: 'fromFileSeq: first',
        },
        {
          file: 'src/log/log-manager.ts',
          find: '    await this.files.free(count)\n    this.eraser',
          replace: '    this.eraser',
        },
      ],
    },
  },
  {
    name: 'does not keep the journal file to which a batch was copied forward',
    scenario: 'short-journal',
    seedsMax: 60,
    bug: edit(
      'log/flushing/forwarding.ts',
      'this.#pinned.file = this.#file',
      'if (this.#file !== null) this.#file.pins--',
    ),
  },
  {
    name: 'forgets to sync folders (the disk lies)',
    scenario: 'power-losses',
    seedsMax: 20,
    bug: { disk: ({ kind }) => (kind === 'syncDirectory' ? lie : null) },
  },
  {
    name: 'forgets to sync segment files (the disk lies)',
    scenario: 'power-losses',
    seedsMax: 40,
    bug: { disk: ({ kind, path }) => (kind === 'sync' && path.endsWith('.log') ? lie : null) },
  },
  {
    name: 'forgets to sync files before it renames them (the disk lies)',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: { disk: ({ kind, path }) => (kind === 'sync' && path.endsWith('.tmp') ? lie : null) },
  },
  {
    name: 'retries a sync that failed on a full disk',
    scenario: 'full-disk',
    seedsMax: 60,
    bug: edit(
      'log/journal/journal.ts',
      'return file.writeSynced(group.chunks, group.position)',
      'return this.#stalled ? file.sync() : file.writeSynced(group.chunks, group.position)',
    ),
  },
  {
    name: 'trusts a second sync on a descriptor that has reported a full disk',
    scenario: 'full-disk',
    seedsMax: 60,
    bug: edit('log/journal/journal.ts', 'await file.renew()', ''),
  },
  {
    name: 'considers batches flushed although their sync failed on a full disk',
    scenario: 'full-disk',
    seedsMax: 60,
    bug: edit(
      'log/segments/descriptors.ts',
      'if (held !== undefined && isDiskFull(error)) this.#retire(path, held)\n        throw error',
      'if (held !== undefined && isDiskFull(error)) this.#retire(path, held)\n        else throw error',
    ),
  },
  {
    name: 'renames a file whose sync failed on a full disk',
    scenario: 'full-disk',
    seedsMax: 200,
    bug: edit(
      'log/disk/whole-file.ts',
      'await file.write(chunks, 0)\n    await syncFile(file, path)',
      "await file.write(chunks, 0)\n    await syncFile(file, path).catch(error => {\n      if (error.code !== 'DISK_FULL') throw error\n    })",
    ),
  },
  {
    name: 'loses the producer state of replayed batches',
    scenario: 'kills',
    seedsMax: 60,
    bug: edit('log/partition-log.ts', 'if (end <= to) noteBatch(', 'if (end <= to) void ('),
  },
  {
    name: 'loses the producer state of sealed segments',
    scenario: 'mixed',
    seedsMax: 300,
    bug: edit('log/crash-recovery/recovery.ts', 'producers = toProducers(body.producers)', 'producers = []'),
  },
  {
    name: 'evicts bytes that are not flushed',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: edit(
      'log/flushing/partition-files.ts',
      'await this.#logManager.descriptors.writeSynced(replica.logPath, sliceRope(left, 0, bytes).chunks, position)',
      'this.#logManager.descriptors.writeSynced(replica.logPath, sliceRope(left, 0, bytes).chunks, position).catch(() => {})',
    ),
  },
  {
    name: 'records a segment file’s length before the batches that bypassed the journal are synced',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: edit(
      'log/flushing/partition-flush.ts',
      'await this.#log.files.write(replica, replica.batches.lackingOf(run), null)',
      'this.#log.files.write(replica, replica.batches.lackingOf(run), null).catch(() => {})',
    ),
  },
  {
    name: 'acknowledges batches that bypassed the journal before the journal records them',
    scenario: 'power-losses',
    seedsMax: 60,
    bug: edit(
      'log/flushing/partition-flush.ts',
      'const checkpoint = new CheckpointJournalEntry(replica, touched, { aborted, durable })',
      'durable()\n    this.#log.options.writes.tell()\n    const checkpoint = new CheckpointJournalEntry(replica, touched, { aborted })',
    ),
  },
  {
    name: 'stores a retry again',
    scenario: 'mixed',
    seedsMax: 60,
    bug: edit(
      'log/producers/producers.ts',
      "if (original !== undefined) return { kind: 'duplicate', of: original }",
      'if (original !== undefined) return append',
    ),
  },
  {
    name: 'accepts writes of an old producer epoch',
    scenario: 'mixed',
    seedsMax: 100,
    bug: edit(
      'log/producers/producers.ts',
      'if (header.producerEpoch < state.epoch) {',
      'if (header.producerEpoch < state.epoch) return append\n    if (header.producerEpoch < state.epoch) {',
    ),
  },
  {
    name: 'serves bytes that do not match their checksum',
    scenario: 'rot',
    seedsMax: 100,
    bug: edit(
      'wire/verify-batches.ts',
      ' || crc32cOfRange(bytes, at + batchCrcFrom, next) !== bytes.readUInt32BE(at + 17)',
      '',
    ),
  },
  {
    name: 'serves read-ahead bytes after it has released their buffer',
    scenario: 'read-ahead',
    seedsMax: 20,
    bug: edit('log/reading/read-ahead.ts', 'this.hits++', 'read.release?.(); return { ...read, release: undefined }'),
  },
  {
    name: 'deletes one segment too many for retention.bytes',
    scenario: 'mixed',
    seedsMax: 100,
    bug: edit('log/retention.ts', 'bytes - segment.bytes >= rules.retentionBytes', 'bytes >= rules.retentionBytes'),
  },
  {
    name: 'counts bytes that a crash can still lose towards retention.bytes',
    scenario: 'retention',
    seedsMax: 60,
    bug: edit('engine/partition/retention.ts', 'open.lastingBytes(highWatermark)', 'open.bytes'),
  },
  {
    name: 'lets a batch overtake one that is being validated',
    scenario: 'mixed',
    seedsMax: 600,
    bug: edit('engine/partition/admission.ts', 'else if (this.#validations.isEmpty && ', 'else if ('),
  },
  {
    name: 'applies retention to a topic with cleanup.policy=compact',
    scenario: 'mixed',
    seedsMax: 300,
    bug: edit('engine/partition/retention.ts', 'return settings.deletesOld ? settings : noLimits', 'return settings'),
  },
  {
    name: 'leaves changed configs out of the snapshot of the metadata',
    scenario: 'mixed',
    seedsMax: 60,
    bug: edit('cluster/snapshot.ts', 'configs: listOf(topic.configs),', 'configs: listOf(topic.configs).slice(0, 1),'),
  },
  {
    name: 'does not wake waiting fetches when the high watermark advances',
    scenario: 'mixed',
    seedsMax: 60,
    bug: edit(
      'engine/partition/partition.ts',
      'this.#state.log.advanceTo(highWatermark)\n    this.#state.notify()',
      'this.#state.log.advanceTo(highWatermark)',
    ),
  },
  {
    name: 'responds to a group request before its write is durable',
    scenario: 'groups',
    seedsMax: 20,
    bug: edit(
      'coordinator/state/state-log.ts',
      'this.#enqueue({ records: encoded, producer, bytes, done }, bytes)',
      "{ queueMicrotask(() => done('NONE')); this.#enqueue({ records: encoded, producer, bytes, done: () => {} }, bytes) }",
    ),
  },
  {
    name: 'treats a refused write of a group as durable',
    scenario: 'groups',
    seedsMax: 120,
    bug: edit(
      'coordinator/state/state-log.ts',
      "done(errors.get(keyOf(producer)) ?? 'COORDINATOR_NOT_AVAILABLE')",
      "done('NONE')",
    ),
  },
  {
    name: 'moves the start of the offsets log before its rewrite is durable',
    scenario: 'groups',
    seedsMax: 60,
    bug: edit(
      'coordinator/state/state-log.ts',
      'const left = this.#pieces()',
      'await this.#deps.partitionApi.deleteRecords(this.#deps.partitionApi.highWatermark)\n      const left = this.#pieces()',
    ),
  },
  {
    name: 'moves the start of the offsets log past its rewrite',
    scenario: 'groups',
    seedsMax: 20,
    bug: edit(
      'coordinator/state/state-log.ts',
      'const start = from ?? partitionApi.highWatermark',
      'const start = partitionApi.highWatermark',
    ),
  },
  {
    name: 'rewrites groups as they were when the rewrite began',
    scenario: 'groups',
    seedsMax: 60,
    bug: edit(
      'coordinator/state/state-log.ts',
      'const left = this.#pieces()',
      'const left = Array.from(this.#pieces(), live => { const now = live(); return () => now })[Symbol.iterator]()',
    ),
  },
  {
    name: 'replays the records of a batch backwards',
    scenario: 'groups',
    seedsMax: 60,
    bug: edit(
      'coordinator/state/state-log.ts',
      'of readRecords(header, sliceRope(batch, batchHeaderBytes, batch.length))) {',
      'of readRecords(header, sliceRope(batch, batchHeaderBytes, batch.length)).reverse()) {',
    ),
  },
  {
    name: 'replays all partitions of groups but one',
    scenario: 'groups',
    seedsMax: 20,
    bug: edit(
      'coordinator/state/state-log.ts',
      'const end = partitionApi.highWatermark',
      'const end = partitionApi.index === 0 ? partitionApi.logStartOffset : partitionApi.highWatermark',
    ),
  },
  {
    name: 'skips tombstones of groups in a replay',
    scenario: 'groups',
    seedsMax: 20,
    bug: edit(
      'coordinator/groups/shard.ts',
      'const group = this.#take(record.groupId)',
      'if (record.value === null) return\n    const group = this.#take(record.groupId)',
    ),
  },
  {
    name: 'applies a deleted topic’s committed offsets to a new topic of the same name',
    scenario: 'groups',
    seedsMax: 400,
    bug: edit(
      'coordinator/groups/coordinator.ts',
      'found === undefined || (topicId !== noTopicId && found.id !== topicId)',
      'found === null',
    ),
  },
  {
    name: 'serves groups before they are loaded',
    scenario: 'groups',
    seedsMax: 60,
    bug: edit(
      'coordinator/groups/shard.ts',
      'await this.#log.replay({',
      'this.#isLoaded = true\n    await this.#log.replay({',
    ),
  },
  {
    name: 'the cursor of the text protocol is committed before the reply is sent',
    scenario: 'text',
    seedsMax: 20,
    bug: edit(
      'services/text/partition-cursor.ts',
      'for (const { offset } of this.#outstanding) target = Math.min(target, offset)',
      '',
    ),
  },
  {
    name: 'a record whose reply was not sent is forgotten',
    scenario: 'text',
    seedsMax: 20,
    bug: edit('services/text/partition-cursor.ts', 'if (!isSent) {', 'if (isSent === null) {'),
  },
  {
    name: 'a text cursor redelivers an unsent record forever',
    scenario: 'text',
    seedsMax: 20,
    bug: edit(
      'services/text/partition-cursor.ts',
      'if (this.#returned[0] === entry) this.#returned.shift()',
      'if (this.#returned[0] === entry) this.#returned.push(entry)',
    ),
  },
  {
    name: 'requests to a text cursor do not wait for earlier ones',
    scenario: 'text',
    seedsMax: 50,
    bug: edit('services/text/cursor.ts', 'this.#before.then(work, work)', 'work()'),
  },
  {
    name: 'a text cursor ignores its group’s committed offset',
    scenario: 'text',
    seedsMax: 20,
    bug: edit('services/text/partition-cursor.ts', 'this.#position = found ?? start', 'this.#position = start'),
  },
  {
    name: 'segment files are deleted before a metadata snapshot in the store lists their objects',
    scenario: 'archive',
    seedsMax: 40,
    bug: edit('engine/tiering/local-retention.ts', 'this.#snapshots.saysUploaded(id, one.id)', 'true'),
  },
  {
    name: 'objects are deleted although a metadata snapshot lists them',
    scenario: 'archive',
    seedsMax: 60,
    bug: edit('engine/tiering/cleaner.ts', '&& this.#snapshots.hasCommands(applied)) due.push(key)', ') due.push(key)'),
  },
  {
    name: 'object names are reused after a restart',
    scenario: 'archive',
    seedsMax: 20,
    bug: edit(
      'engine/tiering/tiering.ts',
      'return { nodeId, incarnation, number: first + this.#named++ }',
      'return { nodeId, incarnation: incarnation * 0 + 1, number: first + this.#named++ }',
    ),
  },
  {
    name: 'a restore reuses ids',
    scenario: 'lost-disk',
    seedsMax: 60,
    bug: edit('cluster/generations.ts', 'skippedIds * erasBetween(from, era)', '0 * erasBetween(from, era)'),
  },
  {
    name: 'blocks from the object store are served without verifying their checksums',
    scenario: 'archive',
    seedsMax: 60,
    bug: edit(
      'objects/object-part.ts',
      ' || crc32c(bytes) !== block.crc) return false',
      ') return false\n  return true',
    ),
  },
  {
    name: 'a missing object counts as a slow store',
    scenario: 'archive',
    seedsMax: 40,
    bug: edit(
      'objects/object-reader.ts',
      "if (part !== 'missing') return this.#miss(part, range.end)",
      "return part === 'missing' ? late : this.#miss(part, range.end)",
    ),
  },
  {
    name: 'a restore does not check whether another node claims the same era',
    scenario: 'two-restores',
    seedsMax: 40,
    bug: edit('restore/from-store/restoring.ts', 'return !isContested(', 'return era > 0 || !isContested('),
  },
  {
    name: 'segment files are deleted without checking that their objects still exist',
    scenario: 'emptied-store',
    seedsMax: 60,
    bug: edit(
      'engine/tiering/local-retention.ts',
      'if (!(await this.#areThere({ topicId, index }, archive))) continue',
      '',
    ),
  },
  {
    name: 'an emptied bucket is treated as a new one',
    scenario: 'emptied-store',
    seedsMax: 20,
    bug: edit('objects/store-ownership.ts', 'own.hasObjects && own.applied !== null', 'false'),
  },
  {
    name: 'a node keeps using the store after a later restore has taken it over',
    scenario: 'old-node',
    seedsMax: 20,
    bug: edit('objects/store-ownership.ts', 'if (era > own.era) {', 'if (false) {'),
  },
  {
    name: 'compaction removes the newest record of a key',
    scenario: 'compaction',
    seedsMax: 10,
    bug: edit('log/compaction/clean-batch.ts', 'newest.has(offset)', 'newest.has(offset + 1)'),
  },
  {
    name: 'compaction removes a tombstone before delete.retention.ms has passed',
    scenario: 'compaction',
    seedsMax: 30,
    bug: edit(
      'log/compaction/clean-batch.ts',
      'const mayDelete = horizonMs !== null && horizonMs <= nowMs',
      'const mayDelete = true',
    ),
  },
  {
    name: 'a compacted segment replaces the original before its file is synced (the disk lies)',
    scenario: 'compaction',
    seedsMax: 40,
    bug: { disk: ({ kind, path }) => (/sync/i.test(kind) && path.endsWith('.log.tmp') ? lie : null) },
  },
  {
    name: 'a restart keeps a compacted segment that the metadata never listed',
    scenario: 'compaction',
    seedsMax: 40,
    bug: edit('node/staged-replicas.ts', 'of [...this.#former]', 'of []'),
  },
  {
    name: 'writes over a journal file that a backup still needs',
    scenario: 'backup',
    seedsMax: 40,
    bug: edit('log/journal/journal-files.ts', ' && this.#disk.isKept?.(file.name) !== true', ''),
  },
  {
    name: 'removes a file that a backup still needs',
    scenario: 'backup',
    seedsMax: 40,
    bug: edit('restore/backup/snapshot-disk.ts', 'kept === undefined || kept.place !== path', "path !== ''"),
  },
  {
    name: 'zeroes a journal file that no entry pins, before a checkpoint table has freed it',
    scenario: 'erasure',
    seedsMax: 40,
    bug: edit(
      'log/journal/journal-files.ts',
      'this.#spares.some(spare => spare.name === name)',
      '[...this.#spares, ...this.#live.slice(0, this.freeable())].some(spare => spare.name === name)',
    ),
  },
  {
    name: 'reuses a spare journal file that is being zeroed',
    scenario: 'erasure',
    seedsMax: 60,
    bug: edit('log/journal/journal-files.ts', ' && spare.name !== this.#busy', ''),
  },
  {
    name: 'leaves deleted records in spare journal files',
    scenario: 'erasure',
    seedsMax: 10,
    bug: edit('log/journal/journal-eraser.ts', 'const isZero = range', 'const isZero = true || range'),
  },
  {
    name: 'erases the record at the log start with the trimmed ones of its batch',
    scenario: 'erasure',
    seedsMax: 10,
    bug: edit('log/compaction/trimmed-batches.ts', 'if (offset < start) return', 'if (offset <= start) return'),
  },
  {
    name: 'forgets the aborted transactions of a segment when it erases the trimmed part',
    scenario: 'erasure',
    seedsMax: 10,
    bug: edit('engine/compaction/trimmer.ts', '{ ...seal, cleanedTo }', '{ ...seal, cleanedTo, aborted: [] }'),
  },
  ...transactionMutants,
]

function edit(file: string, find: string, replace: string): { readonly edits: readonly Edit[] } {
  return { edits: [{ file: `src/${file}`, find, replace }] }
}
