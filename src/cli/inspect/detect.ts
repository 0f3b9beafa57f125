/** Detects a file's format from its first bytes, or from its name if those bytes are damaged. */
import { exitCodes } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'
import { type BatchOptions, batchesFormat, readBatches } from './batches.ts'
import type { Finding, Format } from './finding.ts'
import { journalFormat, journalMagic, readJournal } from './journal.ts'
import { readSealFile, sealFormat, sealMagic } from './seal.ts'
import type { InspectedFile } from './source.ts'
import {
  checkpointFormat,
  identityFormat,
  identitySlotBytes,
  metadataFormat,
  readCheckpoint,
  readIdentity,
  readMetadata,
  wholeMagic,
} from './whole.ts'

export interface Detected {
  readonly format: Format
  read(source: InspectedFile): Iterable<Finding>
}

/**
 * Auxiliary files next to Kafka's logs. They have no magic bytes. Kafka rebuilds `.index` and `.timeindex` files if
 * they are missing.
 */
const kafkaSideFile =
  /\.(?:index|timeindex|txnindex|snapshot|checkpoint)$|^(?:.*-checkpoint|partition\.metadata|meta\.properties)$/

export function detect(source: InspectedFile, options: BatchOptions): Detected {
  if (kafkaSideFile.test(source.name)) {
    const what = `${source.path} is an auxiliary file of Kafka, which this command does not read`
    throw new CliError(exitCodes.runtime, `${what}; name the .log files, which are checked against their indexes`)
  }
  const found = byContent(source, options) ?? byName(source.name, options)
  if (found !== null) return found
  const what =
    source.bytes === 0
      ? 'is empty'
      : 'is not a journal, segment, seal, checkpoint, identity or metadata file, nor a Kafka log'
  throw new CliError(exitCodes.runtime, `${source.path} ${what}; name a file of a data directory`)
}

export const isKnownName = (name: string): boolean => byName(name, { records: false, showRecords: false }) !== null

const identity: Detected = { format: identityFormat, read: readIdentity }
const checkpoint: Detected = { format: checkpointFormat, read: readCheckpoint }
const metadata: Detected = { format: metadataFormat, read: readMetadata }
const seal: Detected = { format: sealFormat, read: readSealFile }
const journal: Detected = { format: journalFormat, read: readJournal }
const batches = (options: BatchOptions): Detected => ({
  format: batchesFormat,
  read: source => readBatches(source, options),
})

const magicAt = 16
const batchHeaderBytes = 61

function byContent(source: InspectedFile, options: BatchOptions): Detected | null {
  const head = source.read(0, identitySlotBytes + 10)
  const at = (position: number) => head.toString('latin1', position, position + 8)
  if (at(0) === journalMagic) return journal
  if (at(0) === sealMagic) return seal
  if (at(2) === wholeMagic || at(identitySlotBytes + 2) === wholeMagic) return identity
  if (at(0) === wholeMagic) return at(8).startsWith('Metadata') ? metadata : checkpoint
  return head.length >= batchHeaderBytes && head[magicAt] === 2 ? batches(options) : null
}

function byName(name: string, options: BatchOptions): Detected | null {
  if (/\.journal$/.test(name)) return journal
  if (/\.seal(?:\.tmp)?$/.test(name)) return seal
  if (/^checkpoint\.\d+(?:\.tmp)?$/.test(name)) return checkpoint
  if (/^metadata(?:\.tmp)?$/.test(name)) return metadata
  if (/^identity(?:\.tmp)?$/.test(name)) return identity
  return /^\d{20}(?:\.\d+)?\.log$/.test(name) ? batches(options) : null
}
