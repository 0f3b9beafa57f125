/**
 * Makes the descriptor that protoc would make from what protobufjs parsed. The library's own conversion misnames and moves
 * the entries of maps, and drops imports.
 */
import protobufjs from 'protobufjs'
import { type Element, type Enum, entryNameOf, type Field, type File, type Message, type Scope } from './descriptor.ts'
import { type Outline, outlineOf } from './outline.ts'
import { isScalar } from './wire.ts'

export function parseText(text: string): File {
  const outline = outlineOf(text)
  if (outline.positions.size === 0) throw new Error('the schema is empty')
  // A root would add each extension to the first thing with the extended name, even a field. `resolveNames` finds them
  // instead.
  const root = Object.assign(new protobufjs.Root(), { _handleAdd() {} })
  return fileOf(protobufjs.parse(outline.rest, root, { keepCase: true }).root, outline)
}

export function fileOf(top: protobufjs.NamespaceBase, { header, options, positions }: Outline): File {
  const element = (scope: string, name: string): Element => ({ name, written: options.get(`${scope}.${name}`) ?? [] })

  function scopeOf(
    { nestedArray }: protobufjs.NamespaceBase,
    path: string,
    fields: protobufjs.Field[],
  ): Omit<Scope, 'name'> {
    const position = ({ name }: { name: string }) => positions.get(`${path}.${name}`) ?? 0
    return {
      messages: [...nestedArray.filter(each => each instanceof protobufjs.Type), ...fields.filter(each => each.map)]
        .sort((a, b) => position(a) - position(b))
        .map(each => (each instanceof protobufjs.Type ? messageOf(each, path) : entryOf(each))),
      enumType: nestedArray.filter(each => each instanceof protobufjs.Enum).map(each => enumOf(each, path)),
      extension: nestedArray.filter(each => each instanceof protobufjs.Field).map(each => fieldOf(each, path)),
    }
  }

  function messageOf(type: protobufjs.Type, scope: string): Message {
    const path = `${scope}.${type.name}`
    const fields = type.fieldsArray
    const oneofs = type.oneofsArray
      .filter(each => !each.fieldsArray[0]?.extend)
      .sort((a, b) => Number(isOptional(a.fieldsArray[0])) - Number(isOptional(b.fieldsArray[0])))
    return {
      ...element(scope, type.name),
      ...scopeOf(type, path, fields),
      ...reservedOf(type, 1),
      field: fields.map(each => ({
        ...fieldOf(each, path),
        ...(each.partOf && { oneofIndex: oneofs.indexOf(each.partOf) }),
      })),
      oneofDecl: oneofs.map(each => element(path, each.name)),
      extensionRange: rangesOf(type.extensions, 1),
    }
  }

  function fieldOf(field: protobufjs.Field, scope: string): Field {
    const sibling = field.parent?.get(field.type)
    const isGroup = sibling && 'group' in sibling && sibling.group && field.name === protobufjs.util.lcFirst(field.type)
    return {
      ...element(scope, isGroup ? field.name.toLowerCase() : (field.protoName ?? field.name)),
      number: field.id,
      label: field.map ? 'repeated' : ((field as { rule?: Field['label'] }).rule ?? 'optional'),
      ...typeOf(field.map ? entryNameOf(field.name) : field.type),
      ...(isGroup ? { type: 'group' } : {}),
      ...(field.extend && { extendee: field.extend }),
      ...(isOptional(field) && { proto3Optional: true }),
    }
  }

  function entryOf(map: protobufjs.Field & { keyType?: string }): Message {
    return {
      ...messageOf(new protobufjs.Type(entryNameOf(map.name)), ''),
      isImplied: true,
      written: [['map_entry', '=', 'true']],
      field: [
        { name: 'key', number: 1, label: 'optional', type: map.keyType! },
        { name: 'value', number: 2, label: 'optional', ...typeOf(map.type) },
      ],
    }
  }

  const enumOf = (type: protobufjs.Enum, scope: string): Enum => ({
    ...element(scope, type.name),
    ...reservedOf(type, 0),
    value: Object.entries(type.values).map(([name, number]) => ({ ...element(`${scope}.${type.name}`, name), number })),
  })

  const service = top.nestedArray
    .filter(each => each instanceof protobufjs.Service)
    .map(({ name, methodsArray }) => ({
      ...element('', name),
      method: methodsArray.map(each => ({
        ...element(`.${name}`, each.name),
        inputType: each.requestType,
        outputType: each.responseType,
        clientStreaming: each.requestStream,
        serverStreaming: each.responseStream,
      })),
    }))
  // Text has no file name, and clients need one.
  return { name: 'default', ...header, written: options.get('') ?? [], ...scopeOf(top, '', []), service }
}

/** `resolveNames` tells a message from an enum. */
const typeOf = (name: string) => (isScalar(name) ? { type: name } : { type: 'message', typeName: name })

const isOptional = (field: protobufjs.Field | undefined) => field?.options?.['proto3_optional'] === true

const rangesOf = (ranges: readonly (number[] | string)[] | undefined, pastEnd: number) =>
  (ranges ?? [])
    .filter(each => typeof each !== 'string')
    .map(([start, end]) => ({ start: start!, end: end! + pastEnd }))

const reservedOf = (type: protobufjs.Type | protobufjs.Enum, pastEnd: number) => ({
  reservedRange: rangesOf(type.reserved, pastEnd),
  reservedName: (type.reserved ?? []).filter(each => typeof each === 'string'),
  visibility: type.visibility,
})
