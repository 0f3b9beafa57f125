/** The requests of `tidelog table`, and those that the serving node then sends to the others. */
import { nodeApi, toolApi } from '../../wire/internal/peer-api.ts'
import { array, int16, int32, int64, nullableString, string, struct, uuid } from '../../wire/messages/schema.ts'

const outcome = { errorCode: int16, errorMessage: nullableString }

/** A figure is -1 if it is unknown. */
const figures = {
  topicId: uuid,
  rows: int64,
  files: int64,
  bytes: int64,
  errorRows: int64,
  missedOffsets: int64,
  committedAtMs: int64,
  /** The node of the writer. */
  nodeId: int32,
  lag: int64,
  /** How long ago the table last had every record. */
  behindMs: int64,
  problem: nullableString,
}

export const describeTablesApi = toolApi(
  20_250,
  'DescribeTables',
  /** A topic's name, or null for all tables. A name also selects the tables of deleted topics with that name. */
  { name: nullableString },
  {
    ...outcome,
    tables: array(
      struct({
        name: string,
        /** `on`, `off`, `topic deleted` or `removing`. */
        state: string,
        location: string,
        ...figures,
        /** These three are empty unless the request names the topic. */
        columns: array(struct({ name: string, type: string })),
        gaps: array(struct({ partition: int32, from: int64, to: int64, atMs: int64 })),
        lastError: nullableString,
      }),
    ),
  },
)

export const removeTableApi = toolApi(20_251, 'RemoveTable', { name: string, topicId: uuid }, outcome)

/** Asks a node for the figures of its writers. `noTopicId` selects all of them. */
export const tableWritersApi = nodeApi(
  20_252,
  'TableWriters',
  { topicId: uuid },
  { errorCode: int16, writers: array(struct(figures)) },
)

/** The node responds when it knows that the table is being removed, and its writer has ended. */
export const awaitTableWriterApi = nodeApi(20_253, 'AwaitTableWriter', { topicId: uuid }, { errorCode: int16 })
