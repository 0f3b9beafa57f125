/** Planted bugs in queues and in consumer groups that use the heartbeat protocol (KIP-848). */
const core = 'src/queues/records.ts'
const stored = 'src/coordinator/groups/share/stored-queues.ts'
const cameAgain = ['finished job came again', 'failed delivery forgotten', 'retry too early']
const twoLocks = ['two locks on a record', 'two locks on a key']
const vanished = ['job vanished', 'key out of order']

function planted(name: string, scenario: string, kinds: readonly string[], ...edits: [string, string, string][]) {
  return { name, scenario, seedsMax: 12, kinds, edits: edits.map(([file, find, replace]) => ({ file, find, replace })) }
}

export const queueMutants = [
  planted(
    'a superseded job is retried',
    'queues-handles',
    ['replaced job ran'],
    ['src/services/queues/leaders/job-controls.ts', 'core.supersede(offset)', '{}'],
  ),
  planted(
    'a job that is cancelled while it runs is retried',
    'queues-handles',
    ['cancelled job delivered'],
    ['src/services/queues/leaders/job-controls.ts', 'core.cancelLocked(offset)', '{}'],
  ),
  planted(
    'the final state of a job that dies with its worker is not stored',
    'queues-handles',
    ['result lost'],
    ['src/services/queues/handles/lost-jobs.ts', 'await results.report', 'void '],
  ),
  planted(
    'a repeated replacement cancels newer jobs',
    'queues-handles',
    ['newest job lost'],
    ['src/services/queues/dedup/leader.ts', 'job.offset < own.offset', 'job.offset !== own.offset'],
  ),
  planted(
    'an index of job ids skips the records that are already in the log',
    'queues-handles',
    ['id taken twice', 'job not found', 'stuck queue'],
    [
      'src/services/queues/handles/id-index.ts',
      '{ from: this.#readTo,',
      '{ from: this.#readTo || partition.highWatermark,',
    ],
  ),
  planted(
    'a schedule does not wait for its last job',
    'queues-handles',
    ['id taken twice'],
    ['src/services/queues/schedules/ticker.ts', 'asked?.isOver === false', 'false'],
  ),
  planted('a leader confirms an acknowledgement before it is durable', 'queues-faults', cameAgain, [
    'src/broker/queues/queue-writes.ts',
    "if (durableVersion >= version) return Promise.resolve('NONE')",
    "return Promise.resolve('NONE')",
  ]),
  planted('a leader confirms an acknowledgement that waits for a shared sync', 'queues-shared-syncs', cameAgain, [
    'src/broker/queues/queue-writes.ts',
    'if (durableVersion >= version) return',
    'if (durableVersion >= version || this.#heldVersion === version) return',
  ]),
  planted(
    'a worker runs far ahead of its confirmations',
    'queues-shared-syncs',
    ['too many finished jobs came again'],
    ['src/wire/queue-frames.ts', 'sharingJobsMax = 16', 'sharingJobsMax = 64'],
  ),
  planted("a coordinator confirms a former owner's write", 'queues-faults', cameAgain, [
    stored,
    "if (slot?.durable?.ownerEpoch !== ownerEpoch) return 'FENCED_STATE_EPOCH'",
    "if (slot?.durable?.ownerEpoch !== ownerEpoch) return 'NONE'",
  ]),
  planted('a former leader keeps its locks to itself', 'queues-planned', twoLocks, [
    'src/broker/queues/queue-writes.ts',
    'if (!this.#isHandingOver) return null',
    'return null',
  ]),
  planted(
    'a cancellation is confirmed without effect',
    'queues-controls',
    ['cancelled job delivered'],
    ['src/services/queues/leaders/job-controls.ts', 'core.cancel(offset)', ''],
  ),
  planted(
    'retention does not wait for a queue',
    'queues-retention',
    ['kept job expired'],
    ['src/log/retention.ts', '!isHeld && ', ''],
  ),
  planted(
    'a queue with priorities does not read ahead',
    'queues-priorities',
    ['urgent job passed over'],
    ['src/broker/queues/scan-ahead.ts', 'this.#canReadAhead(end)', 'false'],
  ),
  planted(
    'a new owner does not count the inherited locks of a key',
    'queues-turns',
    ['key over its limit'],
    ['src/queues/key-round-robin.ts', 'if (isLocked && known === null) this.#updateKey(key ?? noKey, 1, null)', ''],
  ),
  planted(
    'keys do not take turns',
    'queues-turns',
    ['key missed its turn'],
    ['src/queues/queue.ts', '(this.#records.roundRobin ?? this.#records.ready).first', 'this.#records.ready.first'],
  ),
  planted(
    'a failure ignores the job’s own attempt limit',
    'queues-job-options',
    ['delivery limit exceeded'],
    ['src/queues/retries.ts', '...config, deliveryLimit,', '...config,'],
  ),
  planted('a queue forgets which jobs it has requeued', 'queues-dead-letters', cameAgain, [
    'src/services/queues/leaders/job-controls.ts',
    'retried.add(offset)',
    '{}',
  ]),
  planted('a rewrite drops the pages of a queue', 'queues-faults', vanished, [
    'src/coordinator/groups/share/encoded-state.ts',
    'return [encodeHead(this.state), ...this.state.pageNumbers().map(number => this.page(number))]',
    'return [encodeHead({ ...this.state, unfinished: { pages: [] } })]',
  ]),
  planted('a dead job is finished before its dead letter is appended', 'queues-dead-letters', vanished, [
    'src/broker/queues/dead-letters.ts',
    'const outcome = await this.#deps.append(',
    'core.deadLettersWritten(offsets)\nconst outcome = await this.#deps.append(',
  ]),
  // This needs a crash while one write is in flight, which few seeds have.
  {
    ...planted(
      'a key is freed before the end of its record is durable',
      'queues-faults',
      ['key out of order'],
      [
        core,
        'this.state.finish(from, to)',
        'this.state.finish(from, to)\nfor (const one of this.keys?.listed.ranges(from, to) ?? []) this.keys.ended.add(one.from, one.to)',
      ],
    ),
    seedsMax: 60,
  },
  planted(
    'the records of a key do not wait for each other',
    'queues-faults',
    ['two locks on a key'],
    [core, 'for (const held of [this.keys.unread, this.keys.blocked])', 'for (const held of [this.keys.unread])'],
  ),
  planted(
    'a renewal does not extend the lock',
    'queues-faults',
    ['two locks on a record'],
    ['src/queues/locks.ts', 'this.#byEnd.set(lock, endMs)', ''],
  ),
  planted(
    'a new owner ignores stored due times',
    'queues-faults',
    ['job delivered early', 'retry too early'],
    [core, 'if (run.dueMs === 0 && run.dead === null)', 'if (run.dead === null)'],
  ),
  planted(
    'a queue delivers aborted records',
    'queues-faults',
    ['uncommitted job delivered'],
    ['src/broker/queues/batch-cache.ts', 'if (isAborted(header) || ', 'if ('],
  ),
  planted(
    'a new owner forgets pending dead letters',
    'queues-dead-letters',
    ['stuck queue'],
    [core, 'for (const { from, to } of state.details.deadRanges()) this.letters.add(from, to)', ''],
  ),
  planted('a queue keeps its position when the log’s last records are lost', 'queues-lost-tail', vanished, [
    stored,
    'if (end !== null) durable.content.cutBack(end)',
    '',
  ]),
  planted(
    'retention deletes the jobs that a queue has only read',
    'queues-kept',
    ['unfinished job deleted'],
    ['src/services/queues/holds/job-hold.ts', 'start }) => [partition, start]', 'frontier }) => [partition, frontier]'],
  ),
  planted(
    'retention deletes the letter of a retried job before that has run',
    'queues-kept',
    ['dead job deleted'],
    ['src/services/queues/holds/letter-hold.ts', 'hasFinishedRetried === true ? from : 0', 'from'],
  ),
  planted(
    'a partition is given before it is revoked',
    'consumer-group-faults',
    ['two owners'],
    [
      'src/coordinator/groups/heartbeat/reconcile.ts',
      'if (stillOwns(current.revoking)) return current',
      'if (current.revoking.size > 0) return reconcile({ ...current, revoking: nothing }, asked)',
    ],
  ),
  planted(
    'a removed member may commit',
    'consumer-group-faults',
    ['commit of a former owner'],
    [
      'src/coordinator/groups/heartbeat/admission.ts',
      "? 'FENCED_INSTANCE_ID' : 'UNKNOWN_MEMBER_ID'",
      "? 'FENCED_INSTANCE_ID' : 'NONE'",
    ],
  ),
  planted(
    'a revoked partition is never assigned again',
    'consumer-group-faults',
    ['stuck group'],
    ['src/coordinator/groups/heartbeat/holders.ts', 'else byIndex?.delete(index)', ''],
  ),
  planted(
    "a new leader does not wait for its predecessor's lease",
    'queues-cut-off',
    ['former owner delivers an accepted job'],
    ['src/broker/queues/loaded-queues.ts', 'if (partition.mayHaveRival) return notLeader', ''],
  ),
  planted(
    'a new leader waits only for a lease of the default length',
    'queues-long-leases',
    ['former owner delivers an accepted job'],
    ['src/engine/partition/partition.ts', ', node.metadata.leaseLength.longestMs', ''],
  ),
]
