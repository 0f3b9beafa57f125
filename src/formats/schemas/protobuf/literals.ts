/** The constants of `.proto` text. */
import { isUtf8 } from 'node:buffer'
import { shortFloat } from '../json-values.ts'

/** Every integer and enum is a bigint. A string and an encoded message are buffers. */
export type Value = bigint | number | boolean | Buffer

const controls: Readonly<Record<string, string>> = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' }

export const isQuoted = (token = '') => /^["']./.test(token)

export function unquote(token: string): Buffer {
  const pieces = token
    .slice(1, -1)
    .matchAll(/\\(?:([0-7]{1,3})|[xX](\p{AHex}{1,2})|(u\p{AHex}{4}|U\p{AHex}{8})|(.))|[^\\]+/gu)
  return Buffer.concat(
    [...pieces].map(([plain, octal, hex, unicode, letter]) => {
      if (octal ?? hex) return Buffer.of(Number(octal ? `0o${octal}` : `0x${hex}`))
      if (unicode) return Buffer.from(String.fromCodePoint(Number(`0x${unicode.slice(1)}`)))
      return Buffer.from(letter ? (controls[letter] ?? letter) : plain)
    }),
  )
}

/** With the escapes that protoc uses. Text keeps its letters. */
export function quote(value: Buffer | string): string {
  const [text, special] =
    typeof value === 'string' ? [value, /[^ -~\x80-\uffff]|["\\]/g] : [value.toString('latin1'), /[^ -~]|["'\\]/g]
  const escaped = (found: string) =>
    `\\${'nrt"\'\\'['\n\r\t"\'\\'.indexOf(found)] ?? found.charCodeAt(0).toString(8).padStart(3, '0')}`
  return `"${text.replace(special, escaped)}"`
}

/** Undefined if the token is no value of that scalar type. */
export function parseLiteral(type: string, token: string): Value | undefined {
  if (type === 'string' || type === 'bytes') return isQuoted(token) ? unquote(token) : undefined
  if (type === 'bool') return /^(?:true|false|t|f)$/i.test(token) ? /^t/i.test(token) : undefined
  const digits = token.replace(/^[-+]/, '').replace(/^0(?=[0-7]+$)/, '0o')
  const sign = token.startsWith('-') ? -1 : 1
  if (type === 'float' || type === 'double') {
    const number = sign * (/^inf(?:inity)?$/i.test(digits) ? Infinity : Number(digits.replace(/^([^x]*\d)f$/i, '$1')))
    return Number.isNaN(number) && !/^nan$/i.test(digits) ? undefined : number
  }
  if (!/^(?:\d{1,20}|0o[0-7]{1,22}|0x[\da-f]{1,16})$/i.test(digits)) return undefined
  const integer = BigInt(sign) * BigInt(digits)
  const wrap = /^(?:uint|fixed)/.test(type) ? BigInt.asUintN : BigInt.asIntN
  return wrap(type.endsWith('64') ? 64 : 32, integer) === integer ? integer : undefined
}

export function printLiteral(type: string, value: Value): string {
  if (Buffer.isBuffer(value)) return quote(type === 'string' && isUtf8(value) ? value.toString() : value)
  const shown = type === 'float' ? shortFloat(Math.fround(value as number)) : value
  return String(shown).replace('Infinity', 'inf').replace('NaN', 'nan')
}
