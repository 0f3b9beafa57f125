/** Judges a probe by the ratios of CPU time between its two sizes, which depend little on the machine. */
import type { Measurement } from './probe.ts'

/** The most that the cost per unit may grow between the two sizes. A quadratic cost grows up to tenfold. */
const costRatioMax = 2
const stallRatioMax = 3
/** The floor for the smaller run's figures, because a garbage collection or a compilation can take this long. */
const noiseMs = 100

export function problemsOf(smaller: readonly Measurement[], larger: readonly Measurement[]): string[] {
  const failures = [...smaller, ...larger].flatMap(({ name, failure }) =>
    failure === undefined ? [] : `${name}: ${failure}`,
  )
  const ratios = larger.flatMap(large => {
    const small = smaller.find(({ name }) => name === large.name)
    if (small === undefined) return []
    const cost = large.cpuMs / large.units / (Math.max(small.cpuMs, noiseMs) / small.units)
    const stall = (large.stallMs ?? 0) / Math.max(small.stallMs ?? 0, noiseMs)
    return [
      ...(cost > costRatioMax ? [`${large.name}: each unit costs ${cost.toFixed(1)} times the CPU time`] : []),
      ...(stall > stallRatioMax ? [`${large.name}: the longest stall is ${stall.toFixed(1)} times as long`] : []),
    ]
  })
  return [...failures, ...ratios]
}
