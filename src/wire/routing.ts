/**
 * Routes a client's request to the leaders of its partitions, or to any broker. The Kafka client, the command line and
 * links all route through this. Each brings its own connections, and decides what to retry and how to word a failure.
 */
import { InvariantViolation } from '../base/invariant.ts'

export interface LedPartition {
  readonly topic: string
  readonly partition: number
  /** Partitions with the same value share a request. */
  readonly leader: unknown
}

interface Indexed {
  readonly partitionIndex: number
}

/** The list of topics in requests and responses such as ListOffsets and DeleteRecords. */
type Topics<Part> = readonly { readonly name: string; readonly partitions: readonly Part[] }[]

export interface LeaderRequest<Asked, Fields, Part, Failure> {
  /** What the request says about a partition, apart from its index. */
  fieldsOf(partition: Asked): Fields
  /** Sends one leader its share. `first` is the first partition of that share. */
  send(topics: Topics<Fields & Indexed>, first: Asked): Promise<{ readonly topics: Topics<Part> }>
  /** The result for the partitions of a request that has failed. Without this, one failure rejects the whole call. */
  onFailure?(error: unknown): Failure
}

/** Asks all leaders at once. Returns each partition's part of its response, in the given order, unless it has none. */
export async function askLeaders<Asked extends LedPartition, Fields, Part extends Indexed, Failure = never>(
  partitions: readonly Asked[],
  { fieldsOf, send, onFailure }: LeaderRequest<NoInfer<Asked>, Fields, Part, Failure>,
): Promise<Map<Asked, Part | Failure>> {
  const results = new Map<Asked, Part | Failure>()
  const askLeader = async (share: Asked[]) => {
    const byTopic = Map.groupBy(share, ({ topic }) => topic)
    const topics = Array.from(byTopic, ([name, some]) => ({
      name,
      partitions: some.map(one => ({ ...fieldsOf(one), partitionIndex: one.partition })),
    }))
    try {
      const response = await send(topics, share[0] as Asked)
      const parts = new Map(
        response.topics.flatMap(({ name, partitions }) =>
          partitions.map(part => [`${name}/${part.partitionIndex}`, part]),
        ),
      )
      for (const one of share) {
        const part = parts.get(`${one.topic}/${one.partition}`)
        if (part !== undefined) results.set(one, part)
      }
    } catch (error) {
      if (onFailure === undefined) throw error
      const failure = onFailure(error)
      for (const one of share) results.set(one, failure)
    }
  }
  await Promise.all(Array.from(Map.groupBy(partitions, ({ leader }) => leader).values(), askLeader))
  return new Map(partitions.filter(one => results.has(one)).map(one => [one, results.get(one) as Part | Failure]))
}

/** Tries the brokers in their order. If all fail, it throws what `failureOf` makes of their errors. */
export async function askAny<Broker, Response>(
  brokers: readonly Broker[],
  ask: (broker: Broker, index: number) => Promise<Response>,
  failureOf: (errors: unknown[]) => unknown,
): Promise<Response> {
  const errors: unknown[] = []
  for (const [index, broker] of brokers.entries()) {
    try {
      return await ask(broker, index)
    } catch (error) {
      if (error instanceof InvariantViolation) throw error
      errors.push(error)
    }
  }
  throw failureOf(errors)
}
