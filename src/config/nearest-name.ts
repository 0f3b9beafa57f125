/**
 * Returns the candidate that a user who typed `name` probably meant, or null if none is similar. Used in messages about
 * unknown settings.
 */
export function nearestName(
  name: string,
  candidates: Iterable<string>,
  distanceMax = Math.max(2, Math.floor(name.length / 3)),
): string | null {
  // Skip a very long name: it is not a typo, and the edit distance costs the product of both lengths.
  if (name.length > nameLengthMax) return null
  const wanted = name.toLowerCase()
  let nearest: string | null = null
  let nearestDistance = distanceMax + 1
  for (const candidate of candidates) {
    if (Math.abs(candidate.length - wanted.length) >= nearestDistance) continue
    const distance = editDistance(wanted, candidate.toLowerCase())
    if (distance >= nearestDistance) continue
    nearest = candidate
    nearestDistance = distance
  }
  return nearest
}

const nameLengthMax = 60

/**
 * The number of insertions, deletions, substitutions and swaps of adjacent characters that turn one string into the
 * other.
 */
function editDistance(from: string, to: string): number {
  let beforeLast: number[] = []
  let last = Array.from({ length: to.length + 1 }, (_, i) => i)
  for (let i = 1; i <= from.length; i++) {
    const row = [i]
    for (let j = 1; j <= to.length; j++) {
      const replaced = last[j - 1]! + (from[i - 1] === to[j - 1] ? 0 : 1)
      let least = Math.min(replaced, last[j]! + 1, row[j - 1]! + 1)
      const swapped = i > 1 && j > 1 && from[i - 1] === to[j - 2] && from[i - 2] === to[j - 1]
      if (swapped) least = Math.min(least, beforeLast[j - 2]! + 1)
      row.push(least)
    }
    beforeLast = last
    last = row
  }
  return last[to.length]!
}
