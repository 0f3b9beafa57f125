/** `node sim/large/main.ts [--nodes N] [--partitions N] [--seed N]`: one run of `run.ts`, which fails if idle nodes send too much. */
import { parseArgs } from 'node:util'
import { runLarge } from './run.ts'

const learnerFramesMax = 40
const leaderFramesMax = 1700

const { values } = parseArgs({
  options: {
    nodes: { type: 'string', default: '100' },
    partitions: { type: 'string', default: '10000' },
    seed: { type: 'string', default: '1' },
  },
})
const figures = runLarge({
  seed: Number(values.seed),
  nodes: Number(values.nodes),
  partitions: Number(values.partitions),
  onPhase: name => console.log(`${(process.cpuUsage().user / 1e6).toFixed(1).padStart(6)} s of CPU: ${name}`),
})
console.log(figures)
if (figures.learnerFrames >= learnerFramesMax || figures.leaderFrames >= leaderFramesMax) {
  console.error(`an idle learner may send ${learnerFramesMax} frames a second, and the leader ${leaderFramesMax}`)
  process.exitCode = 1
}
