/** The logical types that say what an Avro number means. Avro's rules of schema resolution ignore them. */
import { isoTime } from '../json-values.ts'
import type { AvroType } from './types.ts'

/** Kafka Connect and Debezium mark their types with `connect.name`. */
const connectTypes = new Map([
  ['org.apache.kafka.connect.data.Date', 'date'],
  ['org.apache.kafka.connect.data.Time', 'time-millis'],
  ['org.apache.kafka.connect.data.Timestamp', 'timestamp-millis'],
  ['io.debezium.time.Date', 'date'],
  ['io.debezium.time.Timestamp', 'local-timestamp-millis'],
  ['io.debezium.time.MicroTimestamp', 'local-timestamp-micros'],
  ['io.debezium.time.NanoTimestamp', 'local-timestamp-nanos'],
])

export const logicalTypeOf = ({ attributes }: AvroType): unknown =>
  attributes['logicalType'] ?? connectTypes.get(attributes['connect.name'] as string)

export interface TimeType {
  readonly what: string
  /** Of a second. */
  readonly digits: number
}

/** Undefined also for a logical type that does not suit its type, which Avro ignores. */
export function timeTypeOf(kind: string, logical: unknown): TimeType | undefined {
  if (typeof logical !== 'string') return undefined
  if (logical === 'date' && kind === 'int') return { what: 'date', digits: 0 }
  const [, what, unit] = /^(time|timestamp|local-timestamp)-(millis|micros|nanos)$/.exec(logical) ?? []
  if (what === undefined || kind !== (logical === 'time-millis' ? 'int' : 'long')) return undefined
  return { what, digits: unit === 'millis' ? 3 : unit === 'micros' ? 6 : 9 }
}

/** In ISO 8601. Undefined for a time that is not within a day, or within the years 0 to 9999. */
export function timeText({ what, digits }: TimeType, count: number | bigint): string | undefined {
  if (what === 'date') return isoTime(BigInt(count) * 86_400n, 0)?.slice(0, 10)
  const time = isoTime(BigInt(count), digits)
  if (what === 'time') return time?.startsWith('1970-01-01') ? time.slice(11) : undefined
  return time && (what === 'timestamp' ? `${time}Z` : time)
}

export const uuidText = (bytes: Buffer): string =>
  bytes.toString('hex').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')

/**
 * Why the reader would take the writer's number for another value, or null. Only a newer reader is refused for fewer
 * digits, to which some libraries round, so that a decimal can grow at every compatibility level.
 */
export function whyMisread(reader: AvroType, writer: AvroType, isReaderNewer: boolean): string | null {
  const readUnit = unitOf(reader)
  const writtenUnit = unitOf(writer)
  if (readUnit !== undefined && writtenUnit !== undefined && readUnit !== writtenUnit)
    return `the reader's ${logicalTypeOf(reader)} has another unit than the writer's ${logicalTypeOf(writer)}, so times would be misread`
  if (!isDecimal(reader) || !isDecimal(writer)) return null
  const read = digitsOf(reader)
  const written = digitsOf(writer)
  if (read.scale !== written.scale)
    return `the reader's decimal has scale ${read.scale}, and the writer's ${written.scale}, so values would be misread`
  if (isReaderNewer && read.precision < written.precision)
    return `the reader's decimal has ${read.precision} digits, and the writer's ${written.precision}, so values may be rounded`
  return null
}

function unitOf(type: AvroType): string | undefined {
  if (type.kind !== 'int' && type.kind !== 'long') return undefined
  const logical = logicalTypeOf(type)
  if (typeof logical !== 'string') return undefined
  return logical === 'date' ? 'days' : /^(?:time|timestamp|local-timestamp)-(millis|micros|nanos)$/.exec(logical)?.[1]
}

const isDecimal = (type: AvroType) =>
  (type.kind === 'bytes' || type.kind === 'fixed') && logicalTypeOf(type) === 'decimal'

const digitsOf = ({ attributes }: AvroType) => ({
  precision: Number(attributes['precision']),
  scale: Number(attributes['scale'] ?? 0) || 0,
})
