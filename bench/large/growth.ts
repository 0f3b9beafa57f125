/** Judges a probe by the ratios of CPU time between its two sizes, which depend little on the machine. */
import type { Measurement } from './probe.ts'

/** A cost that is a product of two sizes has a ratio of up to ten. */
const costRatioMax = 2
const stallRatioMax = 3
/** A garbage collection or a compilation can take this long, so smaller figures count as this. */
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
