/** `table ls`, `table info` and `table rm`. */
import { exitCodes } from '../../base/errors.ts'
import { known } from '../../services/tables/figures.ts'
import { describeTablesApi, removeTableApi } from '../../services/tables/messages.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { requireSuccess } from '../client/direct-request.ts'
import { sendToAnyBroker } from '../cluster/any-broker.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, type Column, counted, note, printable, show, tableOf, timeText } from '../terminal/output.ts'

type Row = Awaited<ReturnType<typeof readTables>>[number]
type OneTable = BrokerFlags & { readonly id?: string }

const waitMs = 120_000
/** The timeout of `table rm`. It is long because the broker responds only after deleting every file. */
const removalMsMax = 3_600_000

export async function listTables({ brokers, output }: BrokerFlags & OutputFlags): Promise<void> {
  const rows = await readTables(brokers, null)
  await show(output, {
    data: rows.map(({ columns: _, gaps: __, lastError: ___, ...row }) => row),
    names: () => rows.map(({ name }) => name),
    table: () => tableOf(columns, rows),
  })
  rows.forEach(noteTrouble)
}

export async function describeTable(name: string, flags: OneTable & OutputFlags): Promise<void> {
  const rows = await candidates(name, flags)
  const row = rows.find(({ state }) => state === 'on' || state === 'off') ?? onlyOne(name, rows)
  const ofColumns: Column<Row['columns'][number]>[] = [
    { title: 'column', of: ({ name }) => name },
    { title: 'type', of: ({ type }) => type },
  ]
  const ofGaps: Column<Row['gaps'][number]>[] = [
    { title: 'gap in partition', of: ({ partition }) => partition },
    { title: 'first offset', of: ({ from }) => from },
    { title: 'last offset', of: ({ to }) => to - 1 },
    { title: 'found', of: ({ atMs }) => timeText(atMs) },
  ]
  const facts = { id: row.id, location: row.location, writer: row.node, 'last error': row.lastError }
  const lines = Object.entries(facts).map(([title, fact]) => `${title.padEnd(12)}${printable(fact)}\n`)
  const gaps = row.gaps.length > 0 ? [tableOf(ofGaps, row.gaps)] : []
  await show(flags.output, {
    data: row,
    names: () => [name],
    table: () => [tableOf(columns, [row]), lines.join(''), tableOf(ofColumns, row.columns), ...gaps].join('\n'),
  })
  noteTrouble(row)
}

export async function removeTable(name: string, flags: OneTable & { readonly yes?: boolean }): Promise<void> {
  const { id, state, rows, bytes } = onlyOne(name, await candidates(name, flags))
  if (state === 'on') {
    const turnOff = `'tidelog topic config ${name} --add-config tidelog.table=false'`
    throw new CliError(exitCodes.runtime, `the table ${name} is still being written; first run ${turnOff}`)
  }
  const size = rows === null || bytes === null ? '' : ` with its ${counted(rows, 'row')} (${bytesText(bytes)})`
  if (flags.yes !== true) return note(`nothing was deleted; add --yes to delete the table ${name}${size}`)
  const target = { brokers: flags.brokers, waitMs: removalMsMax }
  requireTableSuccess(`delete the table ${name}`, await sendToAnyBroker(target, removeTableApi, { name, topicId: id }))
  note(`deleted the table ${name}${size}`)
}

async function candidates(name: string, { brokers, id }: OneTable): Promise<Row[]> {
  return (await readTables(brokers, name)).filter(row => row.id === (id ?? row.id))
}

function onlyOne(name: string, rows: readonly Row[]): Row {
  const [first, second] = rows
  if (first === undefined) throw new CliError(exitCodes.notFound, `no table ${name} has that id; ${seeAll}`)
  if (second === undefined) return first
  const ids = rows.map(({ id, state }) => `${id} (${state})`).join(', ')
  throw new CliError(exitCodes.usage, `${rows.length} tables are named ${name}; choose one with --id: ${ids}`)
}

/** An unknown figure is null. */
async function readTables(brokers: string, name: string | null) {
  const response = await sendToAnyBroker({ brokers, waitMs }, describeTablesApi, { name })
  requireTableSuccess(name === null ? 'list tables' : `describe the table ${name}`, response)
  const rows = response.tables.map(({ topicId, nodeId, ...table }) => ({
    ...table,
    id: topicId,
    node: known(nodeId),
    rows: known(table.rows),
    files: known(table.files),
    bytes: known(table.bytes),
    errorRows: known(table.errorRows),
    missedOffsets: known(table.missedOffsets),
    committedAtMs: known(table.committedAtMs),
    lag: known(table.lag),
    behindMs: known(table.behindMs),
  }))
  return rows.sort((a, b) => (`${a.name} ${a.state}` < `${b.name} ${b.state}` ? -1 : 1))
}

function requireTableSuccess(doing: string, response: { errorCode: number; errorMessage: string | null }): void {
  if (response.errorCode === kafkaErrors.RESOURCE_NOT_FOUND)
    throw new CliError(exitCodes.notFound, `${response.errorMessage}; ${seeAll}`)
  requireSuccess(doing, [response])
}

function noteTrouble({ name, problem, missedOffsets }: Row): void {
  if (problem !== null) note(`table ${name}: ${problem}`)
  if (missedOffsets)
    note(`table ${name}: the topic deleted ${counted(missedOffsets, 'offset')} that the table had not read`)
}

const seeAll = "'tidelog table ls' lists them"

const columns: readonly Column<Row>[] = [
  { title: 'name', of: row => row.name },
  { title: 'state', of: row => row.state },
  { title: 'rows', of: row => row.rows },
  { title: 'size', of: row => (row.bytes === null ? null : bytesText(row.bytes)) },
  { title: 'files', of: row => row.files },
  { title: 'lag', of: row => row.lag },
  { title: 'errors', of: row => row.errorRows },
  { title: 'last commit', of: row => timeText(row.committedAtMs) },
]
