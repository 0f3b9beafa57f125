/**
 * `topic segments`: draws each partition's segment chain, with one cell per segment. The brackets show the state:
 * `[sealed]`, `[open>` (still being written), `[sealing|` and `(deleting)`. A cell's width grows with the segment's
 * size.
 *
 *     partition 0   3 segments, 1.2 MiB
 *     [1@1 0..1000 512 KiB][1@2 1000..1999 498 KiB][1@3 1999.. 231 KiB>
 *
 * A cell reads `writer@epoch base..end size`. After the size, `store` marks a segment that is only in the object store,
 * and `both` one that is also on disks. The newest segment's replicas are listed once for the partition. A segment with
 * different replicas lists them in its cell.
 */
import { findHttpEndpoint } from '../client/http-address.ts'
import { askApi, isObject, otherRelease, requireSameBroker } from '../client/http-api.ts'
import type { BrokerFlags, HttpFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, counted, type Json, paint, printable, show, timeText } from '../terminal/output.ts'

export interface Segment {
  readonly id: number
  readonly base: number
  /** Null until the segment is sealed. */
  readonly end: number | null
  readonly bytes: number
  readonly state: string
  readonly writer: number
  readonly epoch: number
  readonly maxTimestamp: number | null
  /** Where the records are stored: `disk`, `both` or `store`. */
  readonly place: string
  /** The nodes with a replica. */
  readonly copies: readonly number[]
  /** Why the segment was sealed. The value `compaction` means that compaction produced the segment from older ones. */
  readonly sealReason?: string | null
}

export interface Chain {
  readonly partition: number
  /** The number of older segments that the broker left out of its response. */
  readonly leftOut: number
  readonly segments: readonly Segment[]
}

export async function showSegments(name: string, flags: BrokerFlags & HttpFlags & OutputFlags): Promise<void> {
  const endpoint = await findHttpEndpoint(flags)
  const { address } = endpoint
  await requireSameBroker(endpoint, flags)
  const chains: Chain[] = []
  let after: string | null = null
  do {
    const query: string = after === null ? '' : `?after=${encodeURIComponent(after)}`
    const page = await askApi(address, `/api/v1/topics/${encodeURIComponent(name)}/segments${query}`)
    if (!isPage(page)) throw otherRelease(`the segments of ${name}`)
    chains.push(...page.partitions)
    after = page.next === null ? null : String(page.next)
  } while (after !== null)
  await show(flags.output, {
    data: { name, partitions: chains } as unknown as Json,
    names: () => chains.flatMap(({ partition, segments }) => segments.map(({ id }) => `${name}/${partition}/${id}`)),
    table: () => drawing(name, chains, process.stdout.columns ?? 120),
  })
}

function isPage(
  page: unknown,
): page is { readonly partitions: readonly Chain[]; readonly next: string | number | null } {
  const { partitions, next } = isObject(page) ? page : {}
  return Array.isArray(partitions) && partitions.every(isChain) && next !== undefined
}

function isChain(chain: unknown): chain is Chain {
  const { partition, segments } = isObject(chain) ? chain : {}
  return typeof partition === 'number' && Array.isArray(segments) && segments.every(one => one?.place !== undefined)
}

export function drawing(name: string, chains: readonly Chain[], columns: number): string {
  const head = `${paint('bold', printable(name))}  ${counted(chains.length, 'partition')}; a cell is writer@epoch base..end bytes\n`
  return head + chains.map(chain => `\n${chainDrawing(chain, columns)}`).join('')
}

function chainDrawing({ partition, leftOut, segments }: Chain, columns: number): string {
  const bytes = segments.reduce((sum, segment) => sum + segment.bytes, 0)
  const newest = segments.reduce((max, { maxTimestamp }) => Math.max(max, maxTimestamp ?? -1), -1)
  const time = timeText(newest)
  const nodes = nodesOf(segments.at(-1))
  const facts = [
    counted(segments.length + leftOut, 'segment'),
    bytesText(bytes),
    ...(time === null ? [] : [`newest record ${time}`]),
    ...(nodes.includes(',') ? [`copies on ${nodes}`] : []),
  ]
  const older = leftOut > 0 ? [{ text: `… ${leftOut} older`, how: 'dim' as const }] : []
  const largest = segments.reduce((max, segment) => Math.max(max, segment.bytes), 1)
  const cells = [
    ...older,
    ...segments.map(segment => {
      const elsewhere = nodesOf(segment) === nodes ? '' : nodesOf(segment)
      return cellOf(segment, elsewhere, largest, Math.min(widthMax, Math.floor(columns / cellsInLine)))
    }),
  ]
  return `partition ${partition}   ${facts.join(', ')}\n${wrapped(cells, columns)}`
}

interface Cell {
  readonly text: string
  readonly how: 'green' | 'cyan' | 'yellow' | 'dim'
}

const widthMax = 48
/** Limits the cell width so that this many cells fit in a line. */
const cellsInLine = 3

const nodesOf = (segment: Segment | undefined): string => (segment?.copies ?? []).toSorted((a, b) => a - b).join(', ')

function cellOf(segment: Segment, elsewhere: string, largestBytes: number, widest: number): Cell {
  const { writer, epoch, base, end, bytes, state, place, sealReason = null } = segment
  const where = place === 'disk' ? '' : ` ${place}`
  const origin = sealReason === 'compaction' ? ' compacted' : ''
  const nodes = elsewhere === '' ? '' : ` on ${elsewhere}`
  const inside = `${writer}@${epoch} ${base}..${end ?? ''} ${bytesText(bytes)}${where}${origin}${nodes}`
  const padded = inside.padEnd(Math.round((widest * bytes) / largestBytes))
  switch (state) {
    case 'open':
      return { text: `[${padded}>`, how: 'green' }
    case 'sealing':
      return { text: `[${padded}|`, how: 'yellow' }
    case 'deleting':
      return { text: `(${padded})`, how: 'dim' }
    default:
      return { text: `[${padded}]`, how: 'cyan' }
  }
}

function wrapped(cells: readonly Cell[], columns: number): string {
  const lines: string[] = []
  let line = ''
  let width = 0
  for (const { text, how } of cells) {
    if (width > 0 && width + text.length > columns) {
      lines.push(line)
      line = ''
      width = 0
    }
    line += paint(how, text)
    width += text.length
  }
  if (line !== '') lines.push(line)
  return lines.map(each => `${each}\n`).join('')
}
