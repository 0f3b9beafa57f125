/**
 * The list of Iceberg tables. A table is listed from the moment its topic gets `tidelog.table=true` until it is removed,
 * which may be long after the topic. The rows and the writer's progress are only in the object store.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Tenants } from '../../security/tenants.ts'

interface Topic {
  readonly id: TopicId
  readonly name: string
  readonly configs: ReadonlyMap<string, string>
  readonly isDeleting: boolean
}

interface Change {
  readonly topicId: TopicId
  readonly name: string
  readonly action: string
  readonly bytes: number
}

export interface TableRecord {
  readonly name: string
  /** The size of the data files, as the writer last reported it. */
  readonly bytes: number
  /** A removal has begun and not finished. No writer may use the table. */
  readonly isRemoving: boolean
  /** The table's configs when its topic was deleted. Present only if its rows go on expiring by them. */
  readonly lastConfigs?: ReadonlyMap<string, string>
}

export class TableRecords {
  readonly #records = new Map<TopicId, TableRecord>()
  readonly #tenants: Tenants
  readonly #account: (entry: string, sign: 1 | -1) => void

  /** `account` is called whenever a record is added (1) or removed (-1), to update the metadata checksum. */
  constructor(tenants: Tenants, account: (entry: string, sign: 1 | -1) => void) {
    this.#tenants = tenants
    this.#account = account
  }

  get records(): ReadonlyMap<TopicId, TableRecord> {
    return this.#records
  }

  /** Call after each change of a topic. */
  follow(topic: Topic | undefined): void {
    if (topic !== undefined && isWritten(topic) && !this.#records.has(topic.id))
      this.put(topic.id, { name: topic.name, bytes: 0, isRemoving: false })
  }

  /** Call before a topic is deleted. */
  keepRetention(topic: Topic): void {
    const record = this.#records.get(topic.id)
    const hasRetention = Number(topic.configs.get('tidelog.table.retention.ms') ?? -1) >= 0
    if (record === undefined || !isWritten(topic) || !hasRetention) return
    const lastConfigs = new Map([...topic.configs].filter(([name]) => name.startsWith('tidelog.table')))
    this.put(topic.id, { ...record, lastConfigs })
  }

  /** Returns why the change is refused, or null. */
  change({ topicId, name, action, bytes }: Change, topic: Topic | undefined): string | null {
    const before = this.#records.get(topicId)
    if (action === 'resize' && before?.isRemoving === false && bytes >= 0) this.put(topicId, { ...before, bytes })
    else if (action === 'beginRemoval') {
      if (topic !== undefined && isWritten(topic)) return 'its topic has tidelog.table=true'
      this.put(topicId, { name, bytes: 0, ...before, isRemoving: true })
    } else if (action === 'endRemoval' && before?.isRemoving === true) {
      this.put(topicId, null)
      this.follow(topic)
    } else return 'the table has changed'
    return null
  }

  put(id: TopicId, record: TableRecord | null): void {
    this.#count(id, -1)
    if (record === null) this.#records.delete(id)
    else this.#records.set(id, record)
    this.#count(id, 1)
  }

  #count(id: TopicId, sign: 1 | -1): void {
    const record = this.#records.get(id)
    if (record === undefined) return
    this.#account(
      JSON.stringify([id, record.name, record.bytes, record.isRemoving, ...(record.lastConfigs ?? [])]),
      sign,
    )
    this.#tenants.countTable(record.name, record.bytes, sign)
  }
}

const isWritten = ({ configs, isDeleting }: Topic) => !isDeleting && /true/i.test(configs.get('tidelog.table') ?? '')
