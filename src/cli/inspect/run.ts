/** `tidelog inspect`: reads each file from start to end, and either prints or only verifies it. */
import { readdirSync, statSync } from 'node:fs'
import { basename, dirname, join, sep } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { isSetFolder, isSetName } from '../backup-folder/folder.ts'
import { manifestName } from '../backup-folder/part.ts'
import { CliError } from '../terminal/failure.ts'
import type { OutputFlags } from '../terminal/options.ts'
import { counted, note, show, tableOf } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { setFormat, verdictsOfManifest, verdictsOfSet } from './backup-set.ts'
import { detect, isKnownName } from './detect.ts'
import { report } from './report.ts'
import { InspectedFile } from './source.ts'
import { type Verdict, verdictOf } from './verdict.ts'

interface InspectFlags extends OutputFlags {
  readonly check?: boolean
  readonly records?: boolean
  readonly count?: number
  readonly store?: string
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

async function check(paths: readonly string[], { output, store }: InspectFlags): Promise<string[]> {
  const verdicts: Verdict[] = []
  for (const path of paths) for (const verdict of await verdictsAt(path, store)) verdicts.push(verdict)
  await show(output, {
    data: verdicts.map(verdict => ({ ...verdict, problems: verdict.problems.map(problem => ({ ...problem })) })),
    names: () => verdicts.filter(({ sound }) => sound).map(({ file }) => file),
    table: () =>
      tableOf<Verdict>(
        [
          { title: 'file', of: verdict => verdict.file },
          { title: 'format', of: verdict => verdict.format },
          { title: 'entries', of: verdict => verdict.entries, right: true },
          { title: 'verdict', of: verdictText },
        ],
        verdicts,
      ),
  })
  for (const { file, problems, notes } of verdicts) {
    for (const { position, message } of problems)
      say(`${file}${position === null ? '' : `, position ${position}`}: ${message}`)
    if (output === 'table' && notes.length > 0) note(`${file}: ${notes.join('; ')}`)
  }
  const sets = verdicts.filter(({ sound, format }) => !sound && format === setFormat).map(({ file }) => file)
  if (sets.length > 0)
    throw new CliError(exitCodes.runtime, `${sets.join(', ')}: incomplete; the reasons are listed above`)
  return verdicts.filter(({ sound }) => !sound).map(({ file }) => file)
}

function verdictText({ format, sound, problems }: Verdict): string {
  if (format === setFormat) return sound ? 'complete' : 'incomplete'
  return sound ? 'sound' : counted(problems.length, 'problem')
}

/** Checks a file, a backup set, or a directory's sets and all files with known names in it. Other files are ignored. */
async function verdictsAt(path: string, store: string | undefined): Promise<readonly Verdict[]> {
  if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return [verdictOf(path)]
  if (isSetFolder(path)) return verdictsOfSet(path, store)
  const entries = readdirSync(path, { recursive: true, encoding: 'utf8' }).sort()
  const sets = entries.filter(each => isSetName(basename(each)))
  const others = entries.filter(each => !sets.some(set => each.startsWith(set + sep)))
  const files = others.filter(each => isKnownName(basename(each)))
  const verdicts = files.flatMap(each => verdictIfThere(join(path, each)) ?? [])
  const unsound = new Set(verdicts.filter(({ sound }) => !sound).map(({ file }) => file))
  for (const manifest of others.filter(each => basename(each) === manifestName))
    verdicts.push(...(await verdictsOfManifest(join(path, dirname(manifest)))).filter(({ file }) => !unsound.has(file)))
  for (const set of sets) verdicts.push(...(await verdictsOfSet(join(path, set), store)))
  if (files.length + sets.length > 0) return verdicts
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
