/**
 * Simulates the reuse of network buffers. A received batch is valid only until the step that handles its message ends,
 * like the memory of a real frame. Writing or sending the batch in that step makes a copy. Doing so later violates an
 * invariant.
 */
import { invariant } from '../../base/invariant.ts'
import type { ChainRecord } from '../events.ts'
import type { Batch, ChainMessage } from '../messages.ts'

const takenBack = new WeakSet<Batch>()

/** The caller must call `takeBack` when the step is over. */
export function lendMessage(message: ChainMessage): { readonly message: ChainMessage; readonly takeBack: () => void } {
  if (!('batches' in message) || message.batches.length === 0) return { message, takeBack: () => {} }
  const batches = message.batches.map(batch => ({ ...batch }))
  const takeBack = () => {
    for (const batch of batches) takenBack.add(batch)
  }
  return { message: { ...message, batches }, takeBack }
}

export const messageKept = (message: ChainMessage): ChainMessage =>
  'batches' in message ? { ...message, batches: message.batches.map(batchKept) } : message

export const recordKept = (record: ChainRecord): ChainRecord =>
  record.kind === 'batch' ? { ...record, batch: batchKept(record.batch) } : record

function batchKept(batch: Batch): Batch {
  invariant(!takenBack.has(batch), 'the bytes of a batch are looked at while they are there')
  return { ...batch }
}
