/**
 * The entry point of the command line. Each command is in its own file and is loaded on use, so that the others do not
 * slow its startup. Errors are one line on standard error. The exit codes are defined in `base/errors.ts`.
 */
import { CommanderError } from 'commander'
import { exitCodes } from '../base/errors.ts'
import { buildProgram } from './program.ts'
import { resolveAliases } from './terminal/command-aliases.ts'
import { say } from './terminal/say.ts'

async function run(words: readonly string[]): Promise<number> {
  let exitCode: number | null = null
  const asked = withVerb(resolveAliases(words))
  const program = await buildProgram(
    name => asked[0] === name || (asked[0] === 'help' && asked[1] === name),
    async (flags, warnings) => {
      const { start } = await import('./start/command.ts')
      exitCode = await start(flags, warnings)
    },
  )
  try {
    await program.parseAsync(asked, { from: 'user' })
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.ok : exitCodes.usage
    return await endOf(error)
  }
  return exitCode ?? Number(process.exitCode ?? exitCodes.ok)
}

/** Prints a command's failure in one line and returns the exit code. A closed output pipe is not a failure. */
async function endOf(error: unknown): Promise<number> {
  const { failureOf, OutputClosed } = await import('./terminal/failure.ts')
  if (error instanceof OutputClosed) return exitCodes.ok
  const { message, exitCode } = failureOf(error)
  say(message)
  return exitCode
}

const rootFlags: ReadonlySet<string> = new Set(['-h', '--help', '-V', '--version'])

/** `tidelog --port 0` means `tidelog start --port 0`. */
function withVerb(words: readonly string[]): string[] {
  const [first] = words
  const hasVerb = first !== undefined && (rootFlags.has(first) || !first.startsWith('-'))
  return hasVerb ? [...words] : ['start', ...words]
}

// Exit explicitly, so that a leftover timer or pipe does not keep the process alive.
process.exit(await run(process.argv.slice(2)))
