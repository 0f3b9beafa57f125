/** Verifies one file from start to end. */
import { detect } from './detect.ts'
import type { Finding } from './finding.ts'
import { InspectedFile } from './source.ts'

/** The result of checking one file. `inspect --check -o json` prints a list of these. */
export interface Verdict {
  readonly file: string
  readonly format: string
  readonly sound: boolean
  readonly entries: number
  /** A problem of a whole file or backup set has no position. */
  readonly problems: readonly { readonly position: number | null; readonly message: string }[]
  readonly notes: readonly string[]
}

/** Reads and verifies a whole file. */
export function verdictOf(path: string): Verdict {
  using source = InspectedFile.open(path)
  const { format, read } = detect(source, { records: true, showRecords: false })
  const problems: { position: number; message: string }[] = []
  const notes: string[] = []
  let entries = 0
  const take = (finding: Finding) => {
    if (finding.is === 'entry') entries++
    else if (finding.is === 'note') notes.push(finding.message)
    else if (finding.is === 'problem') problems.push({ position: finding.position, message: finding.message })
  }
  for (const finding of read(source)) take(finding)
  return { file: path, format: format.name, sound: problems.length === 0, entries, problems, notes }
}
