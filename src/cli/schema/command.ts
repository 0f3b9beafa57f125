/** Defines the subcommands of `tidelog schema`. */
import { type Command, InvalidArgumentError, Option } from 'commander'
import { brokersOption, outputOption, verb } from '../terminal/options.ts'
import { collect, wholeNumber } from '../terminal/values.ts'

const importHelp = `
Copies every version with its id, soft-deleted ones too, and the compatibility levels. It changes nothing at the source.
Run it again to copy what is new, or after an interruption.`

function referenceIn(text: string) {
  const [, name, subject, version = -1] = /^([^=]+)=(.+?)(?::(\d{1,10}))?$/.exec(text) ?? []
  if (name === undefined) throw new InvalidArgumentError('Write NAME=SUBJECT or NAME=SUBJECT:VERSION.')
  return { name, subject, version: Number(version) }
}

export function define(program: Command): void {
  const schema = program.command('schema').description('List, show, register, check, infer and import schemas.')
  const subcommand = (usage: string, description: string) =>
    verb(schema, usage, description).addOption(brokersOption()).addOption(outputOption())
  const withFile = (name: string, description: string) =>
    subcommand(`${name} <SUBJECT> <FILE>`, description)
      .addOption(
        new Option('--type <TYPE>', 'the format (default: by the ending .avsc, .proto or .json)').choices([
          'avro',
          'protobuf',
          'json',
        ]),
      )
      .option(
        '--reference <NAME=SUBJECT>',
        'a schema that it refers to; add :VERSION for an older one; repeatable',
        collect(referenceIn),
      )
  subcommand('ls [PREFIX]', 'List subjects with their latest versions.').action(async (prefix, flags) =>
    (await import('./subjects.ts')).listSubjects(prefix, flags),
  )
  subcommand('get [SUBJECT] [VERSION]', 'Print a schema: the latest of a subject, a version, or that of an id.')
    .option('--id <ID>', 'instead of a subject: the id in a record', wholeNumber(1))
    .action(async (subject, version, flags) => (await import('./subjects.ts')).showSchema(subject, version, flags))
  withFile('add', 'Register a schema as the next version of a subject.').action(async (subject, file, flags) =>
    (await import('./subjects.ts')).addSchema(subject, file, flags),
  )
  withFile('check', 'Check whether a schema is compatible with a subject, and register nothing.').action(
    async (subject, file, flags) => (await import('./subjects.ts')).checkSchema(subject, file, flags),
  )
  verb(schema, 'infer <TOPIC>', 'Print a first JSON Schema for the newest values of a topic, and register nothing.')
    .addOption(brokersOption())
    .option('-n, --count <N>', 'how many records to read', wholeNumber(1), 1000)
    .action(async (topic, flags) => (await import('./infer.ts')).inferSchema(topic, flags))
  subcommand('import', 'Copy the schemas of another registry, with their ids.')
    .requiredOption('--from <URL>', 'the other registry, as in http://registry:8081')
    .option('--from-credentials <FILE>', 'a file with USER:PASSWORD or a bearer token for it')
    .option('--reuse-deleted-ids', 'let schemas take the ids of others that were deleted permanently here')
    .addHelpText('after', importHelp)
    .action(async flags => (await import('./import.ts')).importSchemas(flags))
}
