/** `tidelog inspect`: reads each file from start to end, and either prints or only verifies it. */
import { readdirSync, statSync } from 'node:fs'
import { basename, join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { counted, note, show, tableOf } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { detect, isKnownName } from './detect.ts'
import type { Finding } from './finding.ts'
import { report } from './report.ts'
import { InspectedFile } from './source.ts'

interface InspectFlags extends OutputFlags {
  readonly check?: boolean
  readonly records?: boolean
  readonly count?: number
}

export async function inspect(paths: readonly string[], flags: InspectFlags): Promise<void> {
  const damaged = flags.check === true ? await check(paths, flags) : await showAll(paths, flags)
  if (damaged.length === 0) return
  throw new CliError(exitCodes.runtime, `${damaged.join(', ')}: corrupt; the positions are listed above`)
}

/** Returns the paths of the corrupt files. */
async function showAll(paths: readonly string[], { records = false, output, count }: InspectFlags): Promise<string[]> {
  const damaged: string[] = []
  for (const path of paths) {
    using source = InspectedFile.open(path)
    const { format, read } = detect(source, { records: false, showRecords: records })
    const { problems } = await report(source, format, read(source), {
      output,
      entriesMax: count ?? Number.MAX_SAFE_INTEGER,
    })
    if (problems > 0) damaged.push(path)
  }
  return damaged
}

/** The result of checking one file. `inspect --check -o json` prints a list of these. */
interface Verdict {
  readonly file: string
  readonly format: string
  readonly sound: boolean
  readonly entries: number
  readonly problems: readonly { readonly position: number; readonly message: string }[]
  readonly notes: readonly string[]
}

async function check(paths: readonly string[], { output }: InspectFlags): Promise<string[]> {
  const verdicts = paths.flatMap(verdictsAt)
  await show(output, {
    data: verdicts.map(verdict => ({ ...verdict, problems: verdict.problems.map(problem => ({ ...problem })) })),
    names: () => verdicts.filter(({ sound }) => sound).map(({ file }) => file),
    table: () =>
      tableOf<Verdict>(
        [
          { title: 'file', of: verdict => verdict.file },
          { title: 'format', of: verdict => verdict.format },
          { title: 'entries', of: verdict => verdict.entries, right: true },
          { title: 'verdict', of: ({ sound, problems }) => (sound ? 'sound' : counted(problems.length, 'problem')) },
        ],
        verdicts,
      ),
  })
  for (const { file, problems, notes } of verdicts) {
    for (const { position, message } of problems) say(`${file}, position ${position}: ${message}`)
    if (output === 'table' && notes.length > 0) note(`${file}: ${notes.join('; ')}`)
  }
  return verdicts.filter(({ sound }) => !sound).map(({ file }) => file)
}

/** Checks a file, or all files with known names in a directory. Other files in the directory are ignored. */
function verdictsAt(path: string): readonly Verdict[] {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return [verdictOf(path)]
  const files = readdirSync(path, { recursive: true, encoding: 'utf8' }).filter(each => isKnownName(basename(each)))
  if (files.length > 0) return files.sort().flatMap(each => verdictIfThere(join(path, each)) ?? [])
  throw new CliError(exitCodes.runtime, `${path} has no file that can be checked; name a data directory, or a file`)
}

/** Returns null if the file has disappeared: a running broker renames and deletes files during the check. */
function verdictIfThere(path: string): Verdict | null {
  try {
    return verdictOf(path)
  } catch (error) {
    if (error instanceof CliError && error.exitCode === exitCodes.notFound) return null
    throw error
  }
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
