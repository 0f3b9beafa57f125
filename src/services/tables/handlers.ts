/** The handlers of `messages.ts`. The code of `tidelog table` loads with its first request. */
import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { awaitTableWriterApi, describeTablesApi, removeTableApi, tableWritersApi } from './messages.ts'
import type { NodeTables } from './node-tables.ts'
import type { TableReports } from './reports.ts'

export function tableHandlers(tables: NodeTables, reports: TableReports): Handler[] {
  return [
    internalHandler(describeTablesApi, async ({ name }, context) =>
      (await import('./admin.ts')).describeTables(name, context, reports),
    ),
    internalHandler(removeTableApi, async (table, context) =>
      (await import('./admin.ts')).remove(table, context, tables),
    ),
    internalHandler(tableWritersApi, ({ topicId }) => ({
      errorCode: kafkaErrors.NONE,
      writers: reports.here(topicId, true),
    })),
    internalHandler(awaitTableWriterApi, async ({ topicId }, { deps }) => {
      if (!(await deps.storage.catchUp())) return { errorCode: kafkaErrors.REQUEST_TIMED_OUT }
      await tables.whenStopped(topicId)
      return { errorCode: kafkaErrors.NONE }
    }),
  ]
}
