/** Prints a descriptor as `.proto` text from which protoc makes the same descriptor, with every message in its position. */
import {
  type Element,
  type Enum,
  entryNameOf,
  type Field,
  type File,
  jsonNameOf,
  type Message,
  oneofOf,
  packageOf,
  type Range,
  type Reserving,
  type Scope,
  type Symbols,
} from './descriptor.ts'
import { quote } from './literals.ts'
import type { Kind } from './names.ts'
import { isMapEntry, printOptions } from './options.ts'
import { defaultLiteral } from './resolve-names.ts'

export function printFile(file: File, symbols: Symbols): string {
  const options = (kind: Kind, element: Element) => printOptions(symbols, kind, element).map(each => `option ${each};`)

  /** The message that a map field or a group declares. */
  function declaredBy({ name, label, type, typeName }: Field, path: string): Message | undefined {
    const isMap = label === 'repeated' && typeName === `${path}.${entryNameOf(name)}` && isMapEntry(symbols, typeName)
    const message = isMap || type === 'group' ? symbols.messages.get(typeName!)!.message : undefined
    return typeName === `${path}.${message?.name}` ? message : undefined
  }

  function scopeLines(scope: Scope, path: string, owner?: Message): string[] {
    const fields = owner?.field ?? []
    const declared = new Set([...fields, ...scope.extension].map(field => declaredBy(field, path)))
    let printed = 0
    const messagesUpTo = (end: number) => {
      const due = scope.messages.slice(printed, Math.max(printed, end))
      printed += due.length
      return due.flatMap(each =>
        declared.has(each) ? [] : block(title('message', each), messageLines(each, `${path}.${each.name}`)),
      )
    }
    const messagesBefore = (field: Field) => messagesUpTo(scope.messages.indexOf(declaredBy(field, path)!))
    const fieldsAndOneofs = [...Map.groupBy(fields, field => oneofOf(owner!, field) ?? field)].flatMap(
      ([group, members]) => {
        const isOneof = group !== members[0]
        const lines = members.flatMap(field => fieldLines(field, path, isOneof))
        return [
          ...members.flatMap(messagesBefore),
          ...(isOneof ? block(`oneof ${group.name}`, [...options('Oneof', group), ...lines]) : lines),
        ]
      },
    )
    const extensions = scope.extension.flatMap((field, index) => [
      // kafkajs's client takes the first definition of a file for its message.
      ...(scope.extension.slice(index).some(each => each.type === 'group')
        ? messagesBefore(field)
        : messagesUpTo(Infinity)),
      ...block(`extend ${field.extendee}`, fieldLines(field, path, false)),
    ])
    return [...fieldsAndOneofs, ...extensions, ...messagesUpTo(Infinity), ...scope.enumType.flatMap(enumLines)]
  }

  const messageLines = (message: Message, path: string): string[] => [
    ...options('Message', message),
    ...scopeLines(message, path, message),
    ...message.extensionRange.map(each => `extensions ${range(each, 1)};`),
    ...reserved(message, 1),
  ]

  function fieldLines(field: Field, path: string, isInOneof: boolean): string[] {
    const hasLabel = field.label !== 'optional' || field.proto3Optional || (!file.syntax && !isInOneof)
    const label = hasLabel ? `${field.label} ` : ''
    const tail = `= ${field.number}${bracketed([
      ...(field.defaultValue === undefined ? [] : [`default = ${defaultLiteral(field)}`]),
      ...(field.jsonName === jsonNameOf(field.name) ? [] : [`json_name = ${quote(field.jsonName!)}`]),
      ...printOptions(symbols, 'Field', field),
    ])}`
    const declared = declaredBy(field, path)
    if (declared && field.type === 'group')
      return block(`${label}group ${declared.name} ${tail}`, messageLines(declared, field.typeName!))
    const entry = declared?.field.toSorted((a, b) => a.number - b.number)
    return [`${entry ? `map<${entry.map(typeOf).join(', ')}>` : label + typeOf(field)} ${field.name} ${tail};`]
  }

  const enumLines = (type: Enum) =>
    block(title('enum', type), [
      ...options('Enum', type),
      ...type.value.map(each => `${each.name} = ${each.number}${bracketed(printOptions(symbols, 'EnumValue', each))};`),
      ...reserved(type, 0),
    ])

  const reserved = ({ reservedRange, reservedName }: Reserving, pastEnd: number) =>
    [
      ...reservedRange.map(each => range(each, pastEnd)),
      ...reservedName.map(name => (file.syntax === 'editions' ? name : quote(name))),
    ].map(each => `reserved ${each};`)

  const services = file.service.flatMap(service =>
    block(`service ${service.name}`, [
      ...options('Service', service),
      ...service.method.flatMap(each => {
        const head = `rpc ${each.name}${argument(each.inputType, each.clientStreaming)} returns ${argument(each.outputType, each.serverStreaming)}`
        return each.options ? block(head, options('Method', each)) : `${head};`
      }),
    ]),
  )
  const lines = [...headerLines(file), ...options('File', file), ...scopeLines(file, packageOf(file)), ...services]
  return `${lines.map(line => (/^\w.*\{$/.test(line) ? `\n${line}` : line)).join('\n')}\n`
}

export function headerLines(file: File): string[] {
  const kind = (index: number) =>
    file.publicDependency.includes(index) ? 'public ' : file.weakDependency.includes(index) ? 'weak ' : ''
  return [
    file.syntax === 'editions' ? `edition = "${file.edition}";` : `syntax = "${file.syntax ?? 'proto2'}";`,
    ...(file.package ? [`package ${file.package};`] : []),
    ...file.dependency.map((name, index) => `import ${kind(index)}${quote(name)};`),
    ...file.optionDependency.map(name => `import option ${quote(name)};`),
  ]
}

const block = (head: string, lines: readonly string[]) => [`${head} {`, ...lines.map(line => `  ${line}`), '}']
const title = (keyword: string, { name, visibility = 'unset' }: Reserving) =>
  `${visibility === 'unset' ? '' : `${visibility} `}${keyword} ${name}`
const bracketed = (options: readonly string[]) => (options.length > 0 ? ` [${options.join(', ')}]` : '')
const typeOf = (field: Field) => field.typeName ?? field.type
const range = ({ start, end }: Range, pastEnd: number) =>
  end - pastEnd === start ? `${start}` : `${start} to ${end - pastEnd}`
const argument = (type: string, isStream = false) => `(${isStream ? 'stream ' : ''}${type})`
