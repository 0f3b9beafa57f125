/** Planted bugs in fetches that skip idle partitions. */
const scenario = 'nodes-idle-partitions'

export const idlePartitionMutants = [
  {
    name: 'an idle partition is not woken',
    scenario,
    seedsMax: 3,
    kinds: ['change not told', 'fetch not woken'],
    edits: [
      {
        file: 'src/broker/records/idle-partitions.ts',
        find: 'onChange(() => this.activate(asked))',
        replace: 'onChange(() => {})',
      },
    ],
  },
  {
    name: 'a waiting fetch is not notified that an idle partition has changed',
    scenario,
    seedsMax: 5,
    kinds: ['fetch not woken'],
    edits: [
      { file: 'src/broker/handlers/fetch.ts', find: 'until({ wanted, found, idle,', replace: 'until({ wanted, found,' },
      { file: 'src/broker/handlers/fetch.ts', find: 'idle?.woken.length ?? 0', replace: '0' },
    ],
  },
]
