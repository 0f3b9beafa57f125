/** Checks records as a produce request would, and encodes their values with a schema. It stores nothing. */
import { topicIdText } from '../../../base/ids.ts'
import { accessRules } from '../../../broker/access/api-permissions.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import { schemaKeyIn } from '../../../io/schema-framing.ts'
import type { SchemaWork } from '../../../io/schemas.ts'
import { type AddedRecord, recordBytesMax, refusalOf, sizeOf, tooLarge } from '../../../services/gateway/add-records.ts'
import { done, topicFor } from '../../../services/gateway/requests.ts'
import { RegistryError, registryErrors } from '../../../services/registry/errors.ts'
import { buildBatch } from '../../../wire/build-batch.ts'
import { batchHeaderBytes } from '../../../wire/record-batch.ts'
import { isTimestampInRange, timestampRangeError } from '../../../wire/timestamp-rules.ts'
import type { RecordsCheck } from './check-types.ts'

export interface CheckRequest {
  readonly records: readonly AddedRecord[]
  readonly subject?: string | undefined
  readonly message?: string | undefined
}

/** A record expires soon if it has less than this left, or less than a tenth of a short retention. */
const soonMs = 3_600_000

export async function checkRecords(
  context: RequestContext,
  name: string,
  request: CheckRequest,
  work: SchemaWork | undefined,
): Promise<Done<RecordsCheck>> {
  // If no majority is reachable, this node's metadata decides.
  await context.deps.storage.catchUp()
  const found = topicFor(context, accessRules.produce, { name })
  if (found.error !== 'NONE') return found
  const { topic } = found
  const encoding = await encode(context, request, work)
  if (encoding.error !== 'NONE') return encoding
  const { encoded, problem } = encoding
  const nowMs = context.deps.clock.nowMs()
  const result = { ...done, id: topicIdText(topic.id), expiring: expiringOf(request.records, topic, nowMs) }
  for (const [index, record] of request.records.entries()) {
    const message =
      problem !== null && index === encoded.length
        ? `The value does not fit the schema: ${problem}`
        : whyRefused({ ...record, value: encoded[index] ?? record.value }, topic, nowMs)
    if (message !== null) return { ...result, refused: { index, message } }
  }
  const values = encoded.map(value => value && { base64: value.toString('base64') })
  return { ...result, refused: null, ...(request.subject !== undefined && { values }) }
}

async function encode(
  context: RequestContext,
  { records, subject, message }: CheckRequest,
  work: SchemaWork | undefined,
): Promise<Done<{ readonly encoded: readonly (Buffer | null)[]; readonly problem: string | null }>> {
  if (subject === undefined) return { ...done, encoded: [], problem: null }
  const { RegistryView } = await import('../../../services/registry/view.ts')
  const view = new RegistryView(context, work)
  const values = records.map(({ value, headers = [] }) => {
    const named = { key: null, value, headers: headers.map(([key, value]) => ({ key, value })) }
    return schemaKeyIn(named, 'value') === null ? value : null
  })
  try {
    view.require('DESCRIBE', subject)
    const source = view.known(view.version(subject, -1).id)
    await view.whenDurable(view.stored.subject(subject).revision)
    const { encoded, problem } = await view.work('serialize', { source, message, values })
    return { ...done, encoded: encoded.map(value => value && Buffer.from(value)), problem }
  } catch (error) {
    if (!(error instanceof RegistryError)) throw error
    const { code, message } = error
    if (code === registryErrors.denied) return { error: 'TOPIC_AUTHORIZATION_FAILED', message }
    return { error: code === registryErrors.unavailable ? 'REQUEST_TIMED_OUT' : 'INVALID_REQUEST', message }
  }
}

function whyRefused(record: AddedRecord, topic: Topic, nowMs: number): string | null {
  const refusal = refusalOf(record, topic)
  if (refusal !== null) return refusal.message
  // The lengths of its fields may take a record just beyond the limit.
  const bytes = sizeOf(record) > recordBytesMax(topic) ? buildBatch([record]).length - batchHeaderBytes : 0
  if (bytes > recordBytesMax(topic)) return tooLarge(bytes, topic).message
  const { timestampType, timestampBeforeMaxMs, timestampAfterMaxMs } = topic.settings
  const rules = { nowMs, timestampBeforeMaxMs, timestampAfterMaxMs }
  const { timestampMs = nowMs } = record
  const isInRange = timestampType !== 'CreateTime' || isTimestampInRange(timestampMs, rules)
  return isInRange ? null : timestampRangeError(timestampMs, rules)
}

function expiringOf(records: readonly AddedRecord[], { settings }: Topic, nowMs: number): number {
  const { deletesOld, retentionMs, timestampType } = settings
  if (!deletesOld || retentionMs < 0 || timestampType !== 'CreateTime') return 0
  const ageMsMax = retentionMs - Math.min(soonMs, retentionMs / 10)
  return records.filter(({ timestampMs = nowMs }) => nowMs - timestampMs > ageMsMax).length
}
