/** Planted bugs in fetching from followers. */
export const rackMutants = [
  {
    name: 'a follower serves beyond the high watermark',
    scenario: 'nodes-racks',
    seedsMax: 10,
    kinds: ['read beyond the high watermark'],
    edits: [
      {
        file: 'src/engine/partition/reads.ts',
        find: 'Math.min(limit.end, request.to ?? limit.end) as Offset',
        replace:
          'Math.min(request.to ?? Infinity, this.#state.isReady || limit.segment !== this.#state.last?.id ? limit.end : this.#state.logEndOffset)',
      },
    ],
  },
  {
    name: 'a follower serves beyond the last stable offset',
    scenario: 'nodes-racks',
    seedsMax: 5,
    kinds: ['read beyond the last stable offset'],
    edits: [
      {
        file: 'src/broker/records/fetch-read.ts',
        find: 'const to = want.isCommitted ? lastStableOffset : null',
        replace: 'const to = want.isCommitted && !want.isFollowed ? lastStableOffset : null',
      },
    ],
  },
]
