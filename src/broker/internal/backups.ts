/**
 * Backup requests on the Kafka port (`tidelog backup`). A client begins a backup, lists its files, reads them by their
 * index in that list, and ends it. The client never supplies a path, so it can read only the listed files. A backup
 * contains all of the node's data, so it requires CLUSTER_ACTION, the permission for requests between nodes.
 */

import type { BackupService, Refusal } from '../../backup/backups.ts'
import { ropeOf } from '../../base/rope.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { Api } from '../../wire/api-keys.ts'
import {
  array,
  bool,
  int16,
  int32,
  int64,
  message,
  nullableString,
  records,
  string,
  struct,
  tagged,
  uint32,
} from '../../wire/messages/schema.ts'
import { clusterAdvice } from '../access/acl-authorizer.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'

/** Fields of every response. If `refusal` is set, it gives the reason and the other fields are empty. */
const outcome = { errorCode: int16, refusal: nullableString }

export const beginBackupApi = peerApi(
  'BeginBackup',
  message({
    name: 'BeginBackupRequest',
    ...peerTable('beginBackup'),
    body: { canCopyStore: tagged(0, 0, bool, false) },
  }),
  message({
    name: 'BeginBackupResponse',
    ...peerTable('beginBackup'),
    body: {
      ...outcome,
      backup: int64,
      takenAtMs: int64,
      clusterId: string,
      nodeId: int32,
      nodes: int32,
      files: int32,
      hasDisklessTopics: tagged(0, 0, bool, false),
      /**
       * Set by a stateless node, whose data is all in the object store: the URL of that store, which the client copies
       * instead. No backup has begun in that case.
       */
      statelessStore: tagged(1, 0, string, ''),
    },
  }),
)

export const listBackupApi = peerApi(
  'ListBackup',
  message({ name: 'ListBackupRequest', ...peerTable('listBackup'), body: { backup: int64, from: int32 } }),
  message({
    name: 'ListBackupResponse',
    ...peerTable('listBackup'),
    body: {
      ...outcome,
      /**
       * `end` is -1 for an immutable file, which is read whole. Otherwise the data ends at `end`, and zeros follow up
       * to `bytes`.
       */
      files: array(struct({ path: string, end: int64, bytes: int64 })),
    },
  }),
)

export const readBackupApi = peerApi(
  'ReadBackup',
  message({
    name: 'ReadBackupRequest',
    ...peerTable('readBackup'),
    body: {
      backup: int64,
      wanted: array(struct({ file: int32, position: int64, /** -1 for none. */ checksumBefore: int64 })),
    },
  }),
  message({
    name: 'ReadBackupResponse',
    ...peerTable('readBackup'),
    body: {
      ...outcome,
      /**
       * Pieces for as many of the requested files as fit, in order. `end` is -1 for a deleted file that the backup does
       * not need.
       */
      pieces: array(struct({ file: int32, position: int64, end: int64, checksum: uint32, bytes: records })),
    },
  }),
)

export const endBackupApi = peerApi(
  'EndBackup',
  message({ name: 'EndBackupRequest', ...peerTable('endBackup'), body: { backup: int64 } }),
  message({ name: 'EndBackupResponse', ...peerTable('endBackup'), body: outcome }),
)

const listedMax = 5_000
export const clusterAuthorizationFailed = 31
const done = { errorCode: 0, refusal: null }
const refused = ({ refusal }: Refusal) => ({ errorCode: -1, refusal })

const handlers: readonly Handler[] = [
  backupHandler(beginBackupApi, async (backups, { canCopyStore }, { deps, connection }) => {
    const { clusterId, nodeId } = deps.storage
    if (canCopyStore && deps.configs.isStateless === true)
      return { ...done, clusterId, statelessStore: deps.configs.facts?.().get('tidelog.store.url') ?? '' }
    const begun = await backups.begin()
    if ('refusal' in begun) return refused(begun)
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

export const backupHandlers: ReadonlyMap<number, Handler> = new Map(handlers.map(each => [each.api.key, each]))

type Request<A extends Api> = Parameters<Handler<A>['handle']>[0]

function backupHandler<A extends Api>(
  api: A,
  answer: (backups: BackupService, request: Request<A>, context: RequestContext) => object | Promise<object>,
): Handler {
  const empty = {
    ...done,
    backup: 0,
    takenAtMs: 0,
    clusterId: '',
    nodeId: 0,
    nodes: 0,
    files: api === listBackupApi ? [] : 0,
    pieces: [],
  }
  return handler({
    api: api as Api,
    async handle(request, context) {
      const { access, storage } = context.deps
      if (!access.check(context.principal, accessRules.writeTxnMarkers, clusterResource)) {
        return {
          ...empty,
          errorCode: clusterAuthorizationFailed,
          refusal: clusterAdvice(
            access,
            context.principal,
            'a backup needs the CLUSTER_ACTION operation on the cluster',
          ),
        }
      }
      return { ...empty, ...(await answer(storage.backups, request as Request<A>, context)) }
    },
    failed: () => ({ ...empty, ...refused({ refusal: 'the backup failed on the broker; see its log' }) }),
  })
}
