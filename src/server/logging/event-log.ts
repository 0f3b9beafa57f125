/**
 * Logs one line for each event that concerns topics, records or groups. Each kind of event is limited to
 * `linesPerWindowMax` lines a second. The suppressed events are summarized in one line at the end of that second.
 */

import type { BrokerEvent, ClusterEvent, MemberRemovalReason, TransactionNews } from '../../engine/api/events.ts'
import type { Clock } from '../../io/clock.ts'
import { listOf } from '../../restore/missing-records.ts'
import type { Logger } from './log.ts'

const windowMs = 1_000
const linesPerWindowMax = 50
/** The maximum length of text that clients supply, such as their ids and their reasons for leaving. */
const textCharsMax = 200

interface Line {
  readonly level: 'error' | 'warn' | 'info' | 'debug'
  readonly component: 'topics' | 'groups' | 'transactions' | 'cluster' | 'security'
  readonly message: string
  readonly fields: Fields
}

type Fields = Readonly<Record<string, unknown>>

interface Window {
  readonly component: Line['component']
  lines: number
  leftOut: number
  /** For each numeric field named in `summed`, its total over the suppressed events. */
  readonly sums: Record<string, number>
}

const summed: ReadonlySet<string> = new Set(['segments', 'records', 'bytes', 'offsets', 'producers'])

export class EventLog {
  readonly #log: Logger
  readonly #clock: Clock
  /** The current rate limit window of each log message. The messages are fixed in the code, so the map is bounded. */
  readonly #windows = new Map<string, Window>()

  constructor(log: Logger, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  write(event: BrokerEvent): void {
    const { level, component, message, fields } = lineOf(event)
    if (!this.#log.isLevelEnabled(level)) return
    const window = this.#windows.get(message) ?? this.#open(level, component, message)
    if (++window.lines <= linesPerWindowMax) {
      this.#log[level]({ component, ...fields }, message)
      return
    }
    window.leftOut++
    for (const [name, value] of Object.entries(fields)) {
      if (summed.has(name)) window.sums[name] = (window.sums[name] ?? 0) + (value as number)
    }
  }

  #open(level: Line['level'], component: Line['component'], message: string): Window {
    const window: Window = { component, lines: 0, leftOut: 0, sums: {} }
    this.#windows.set(message, window)
    this.#clock.setTimer(windowMs, () => {
      this.#windows.delete(message)
      const { leftOut, sums } = window
      if (leftOut > 0)
        this.#log[level]({ component, leftOut, ...sums }, `${message}, ${leftOut} more times in that second`)
    })
    return window
  }
}

function lineOf(event: BrokerEvent): Line {
  if (event.event === 'group') return groupLine(event.group, event.news)
  if (event.event === 'transaction') return transactionLine(event.transactionalId, event.news)
  if (event.event === 'controller' || event.event === 'node' || event.event === 'clocks') return clusterLine(event)
  if (event.event === 'note' || event.event === 'records lost' || event.event === 'share') return clusterLine(event)
  if (event.event === 'problem') return clusterLine(event)
  if (event.event === 'password kept') {
    const message = `a password was set for one mechanism, and the earlier one still works for ${event.mechanism}; 'tidelog user password' sets both`
    return { level: 'warn', component: 'security', message, fields: { user: shorten(event.user) } }
  }
  if (event.event === 'user promoted') {
    const message = 'a user became a super user, because it is the first of the cluster or of its tenant'
    return { level: 'warn', component: 'security', message, fields: { user: shorten(event.user) } }
  }
  const { event: message, ...fields } = event
  return { level: levels[message] ?? 'info', component: 'topics', message: messages[message] ?? message, fields }
}

const levels: Readonly<Record<string, Line['level']>> = { 'replica corrupt': 'error', 'replica not repaired': 'warn' }

const messages: Readonly<Record<string, string>> = {
  'replica corrupt': 'a replica of a segment is corrupt',
  'replica not repaired': 'a corrupt replica cannot be repaired now; it is tried again later',
  'replica repaired': 'a corrupt replica was repaired',
  retention: 'deleted records that are past their retention',
  compaction: 'compaction removed superseded records',
  'compaction failed': 'a partition could not be compacted; it is tried again later',
  'time zone assumed': 'a table reads times without an offset in this zone; tidelog.table.time.zone sets another',
  'producers expired': 'the state of inactive producers expired',
  'topic unknown': 'deleted the local data of a topic that the cluster does not have',
  'transaction left open': 'ended a transaction that has no marker in the object store or in the restored backups',
  'hanging transaction': 'ended a transaction whose marker or coordinator state was lost',
}

function clusterLine(event: ClusterEvent): Line {
  const line = (level: Line['level'], message: string, fields: Fields = {}): Line => ({
    level,
    component: 'cluster',
    message,
    fields,
  })
  if (event.event === 'clocks') {
    const { problems } = event
    return problems.length === 0
      ? line('info', 'the clocks of the nodes agree again')
      : line('warn', problems.join('. '))
  }
  if (event.event === 'note')
    return line(['COORDINATOR_FULL', 'AUDIT_TOPIC_BEHIND'].includes(event.code) ? 'warn' : 'info', event.message, {
      code: event.code,
    })
  if (event.event === 'problem') return line('error', event.message, { code: event.code })
  if (event.event === 'records lost') {
    const { event: _, ...range } = event
    return line('warn', 'no replica of these records is left; see tidelog cluster give-up', range)
  }
  const { node } = event
  if (event.event === 'share') {
    return line('info', `joined as node ${node}; writes ${event.writes} of ${event.partitions} partitions`, { node })
  }
  if (event.event === 'node') return line('info', `node ${node} ${nodeStates[event.state]}`, { node })
  return node === null
    ? line('info', 'the cluster has no controller')
    : line('info', `node ${node} is the controller`, { node })
}

const nodeStates = { down: 'is down', back: 'is back', joined: 'has joined the cluster' } as const

const farewells: Readonly<Record<MemberRemovalReason, string>> = {
  left: 'a member left',
  'session timeout': "a member's session timed out",
  'join timeout': 'a member did not join the rebalance in time',
  'sync timeout': 'a member did not ask for its assignment in time',
  'revocation timeout': 'a member did not give up its partitions in time',
  replaced: 'a static member was replaced',
  'group full': 'a member was rejected, as the group is full',
}

const refusals = {
  member: 'a member was refused',
  assignment: 'the rebalance failed, as its assignment was refused',
} as const

function groupLine(group: string, news: Extract<BrokerEvent, { event: 'group' }>['news']): Line {
  const line = (message: string, fields: Fields): Line => {
    return { level: 'info', component: 'groups', message, fields: { group, ...fields } }
  }
  switch (news.of) {
    case 'joined':
      return line('a member joined', memberFields(news.member))
    case 'gone': {
      const reason = news.reason === null ? {} : { reason: shorten(news.reason) }
      return line(farewells[news.why], { ...memberFields(news.member), ...reason })
    }
    case 'rebalanced': {
      const { generation, members, protocol } = news
      return line(members === 0 ? 'the group is empty' : 'the group was rebalanced', { generation, members, protocol })
    }
    case 'refused':
      return { ...line(refusals[news.what], { reason: news.why }), level: 'warn' }
    case 'fell back': {
      const offsets = listOf(news.offsets.map(one => `${one.topic}-${one.partition} from ${one.from} to ${one.to}`))
      const message = 'committed offsets fell back, because their partitions lost records and reuse those offsets'
      return { ...line(message, { offsets }), level: 'warn' }
    }
    case 'expired':
      return line(news.isEnd ? 'an empty group expired' : 'offsets expired', { offsets: news.offsets })
  }
}

function transactionLine(id: string, { of, ...fields }: TransactionNews): Line {
  const transactionalId = shorten(id)
  const component = 'transactions'
  return { level: 'info', component, message: transactionMessages[of], fields: { transactionalId, ...fields } }
}

const transactionMessages: Readonly<Record<TransactionNews['of'], string>> = {
  'timed out': 'a transaction took longer than its timeout, and is aborted',
  replaced: 'a transaction is aborted, as a new producer took over its transactional id',
  torn: 'a transaction is aborted, as it was open when the data was restored from the object store',
  expired: 'an unused transactional id expired',
}

function memberFields({ memberId, instanceId, clientId, clientHost }: MemberNews) {
  const instance = instanceId === null ? {} : { instance: shorten(instanceId) }
  return { member: shorten(memberId), ...instance, client: shorten(clientId), address: clientHost.replace(/^\//, '') }
}

type MemberNews = Extract<Extract<BrokerEvent, { event: 'group' }>['news'], { of: 'joined' }>['member']

function shorten(text: string | null): string | null {
  return text === null || text.length <= textCharsMax ? text : `${text.slice(0, textCharsMax)}…`
}
