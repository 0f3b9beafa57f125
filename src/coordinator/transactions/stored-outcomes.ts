/**
 * Reads transaction outcomes from the coordinators' logs in the object store. A restore needs this because no
 * coordinator is running yet.
 */

import { ropeOf } from '../../base/rope.ts'
import type { EndedTransaction, TransactionOutcomes } from '../../objects/holes.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { batchHeaderBytes, codecMask, controlBit, readBatchHeader } from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import { TransactionCommitHistory } from './commit-history.ts'
import { decodeTransactionRecord } from './transactions-format.ts'

export class StoredTransactionOutcomes implements TransactionOutcomes {
  readonly #logs = new Map<number, TransactionCommitHistory>()

  note(log: number, batches: Buffer): void {
    const commits = this.#logs.get(log) ?? new TransactionCommitHistory()
    this.#logs.set(log, commits)
    for (let at = 0; at + batchHeaderBytes <= batches.length; ) {
      const header = readBatchHeader(batches, at)
      const records = batches.subarray(at + batchHeaderBytes, at + header.bytes)
      at += header.bytes
      if ((header.attributes & (codecMask | controlBit)) !== 0) continue
      try {
        for (const { key, value } of readRecords(header, ropeOf(records))) {
          const record = decodeTransactionRecord(key, value)
          if (!('of' in record) && record.value !== null) commits.note(record.value)
        }
      } catch (error) {
        // Skip a malformed batch. The coordinator reports it when it replays its log.
        if (!(error instanceof ProtocolError)) throw error
      }
    }
  }

  isCommitted(ended: EndedTransaction): boolean {
    return [...this.#logs.values()].some(commits => commits.has(ended))
  }
}
