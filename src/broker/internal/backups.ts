/**
 * Backup requests on the Kafka port (`tidelog backup`). A client begins a backup, lists its files, reads them by their
 * index in that list, and ends it. The client never supplies a path, so it can read only the listed files. A backup
 * contains all of the node's data, so it requires CLUSTER_ACTION, the permission for requests between nodes.
 */

import { ropeOf } from '../../base/rope.ts'
import type { BackupService, Refusal } from '../../restore/backup/backups.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { audit } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'
import { beginBackupApi, endBackupApi, listBackupApi, readBackupApi } from './messages.ts'

const listedMax = 5_000
const done = { errorCode: 0, refusal: null }
const refused = ({ refusal }: Refusal) => ({ errorCode: -1, refusal })

export const backupHandlers: readonly Handler[] = [
  backupHandler(beginBackupApi, async (backups, { canCopyStore }, context) => {
    const { deps, connection } = context
    const { clusterId, nodeId } = deps.storage
    if (canCopyStore && deps.configs.isStateless === true) {
      audit(context, { event: 'backup begun', files: 0 })
      return { ...done, clusterId, statelessStore: deps.configs.facts?.().get('tidelog.store.url') ?? '' }
    }
    const begun = await backups.begin()
    if ('refusal' in begun) return refused(begun)
    audit(context, { event: 'backup begun', files: begun.files.length })
    // End the backup when the connection closes, for example because the client was killed.
    const onGone = () => void backups.end(begun.id)
    if (connection.signal.aborted) onGone()
    else connection.signal.addEventListener('abort', onGone, { once: true })
    const nodes = deps.storage.nodes().length
    return {
      ...done,
      backup: begun.id,
      takenAtMs: begun.takenAtMs,
      clusterId,
      nodeId,
      nodes,
      files: begun.files.length,
      hasDisklessTopics: deps.storage.topics().some(({ settings }) => settings.flush === 'store'),
    }
  }),
  backupHandler(listBackupApi, (backups, { backup, from }) => {
    const files = backups.files(backup)
    if ('refusal' in files) return refused(files)
    return { ...done, files: files.slice(from, from + listedMax).map(file => ({ ...file, end: file.end ?? -1 })) }
  }),
  backupHandler(readBackupApi, async (backups, { backup, wanted }) => {
    const pieces = await backups.read(
      backup,
      wanted.map(each => ({ ...each, checksumBefore: each.checksumBefore < 0 ? null : each.checksumBefore })),
    )
    if ('refusal' in pieces) return refused(pieces)
    return { ...done, pieces: pieces.map(piece => ({ ...piece, bytes: ropeOf(piece.bytes) })) }
  }),
  backupHandler(endBackupApi, async (backups, { backup }) => {
    // Do not wait until the files kept for the backup are deleted: the client already has all the data.
    void backups.end(backup)
    return done
  }),
]

type Request<A extends Api> = Parameters<Handler<A>['handle']>[0]

function backupHandler<A extends Api>(
  api: A,
  response: (backups: BackupService, request: Request<A>, context: RequestContext) => object | Promise<object>,
): Handler {
  const empty = failureOf(api, 'NONE') as object
  return handler({
    api: api as Api,
    async handle(request, context) {
      const { access, storage } = context.deps
      if (!access.check(context.principal, accessRules.writeTxnMarkers, clusterResource)) {
        return {
          ...empty,
          errorCode: kafkaErrors.CLUSTER_AUTHORIZATION_FAILED,
          refusal: clusterAdvice(
            access,
            context.principal,
            'a backup needs the CLUSTER_ACTION operation on the cluster',
          ),
        }
      }
      return { ...empty, ...(await response(storage.backups, request as Request<A>, context)) }
    },
    failed: () => ({ ...empty, ...refused({ refusal: 'the backup failed on the broker; see its log' }) }),
  })
}
