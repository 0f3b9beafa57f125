/** The handlers of the internal requests that the engine and the coordinators serve. */
import type { BrokerDeps } from '../request/context.ts'
import type { Handler } from '../request/handler.ts'
import { backupHandlers } from './backups.ts'
import { changeNodeHandler } from './change-node.ts'
import { stagingHandlers } from './compaction.ts'
import { giveUpHandler } from './give-up.ts'
import { listNodesHandler } from './list-nodes.ts'
import { nodeHealthHandler } from './node-health.ts'
import { queueStateHandlers } from './queue-state.ts'
import { inventoryHandler, recoverHandler, surveyHandler } from './recover.ts'
import { repairHandlers } from './repair.ts'
import { replicaReadHandlers } from './replica-reads.ts'
import { replicateTopicHandler } from './replicate-topic.ts'
import { sweepHandler } from './sweep-store.ts'
import { fatesHandler, outcomesHandler } from './transaction-outcomes.ts'
import { uploadOrderHandler } from './upload-orders.ts'

export const coreHandlers = ({ storage, transactions, queueStorage, forwarder }: BrokerDeps): Handler[] => [
  giveUpHandler,
  changeNodeHandler,
  listNodesHandler,
  replicateTopicHandler,
  ...backupHandlers,
  sweepHandler(() => storage.sweeping()),
  recoverHandler(storage.recovery, forwarder),
  surveyHandler(storage.recovery),
  inventoryHandler(storage.restore),
  outcomesHandler(transactions),
  fatesHandler(transactions),
  ...queueStateHandlers(queueStorage),
  ...replicaReadHandlers(storage),
  ...stagingHandlers(storage),
  ...repairHandlers(storage.integrity),
  uploadOrderHandler(() => storage.tiering?.uploader),
  nodeHealthHandler(storage),
]
