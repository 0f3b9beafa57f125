/** Decimals that become text. */
import { decimalJson } from '../../schemas/json-values.ts'
import { Misfit, type Shape } from './shapes.ts'

/** A decimal with a scale of its own, as exact text that SQL can cast. No decimal column could hold all such values. */
export function decimalText(unscaled: Buffer, scale: number): string | Misfit {
  const text = decimalJson(unscaled, Math.max(scale, 0))
  if (text === undefined) return new Misfit('a decimal has too many digits')
  return scale < 0 ? `${text}E${-scale}` : text
}

/** For Debezium's record of `scale` and `value`. */
export const variableDecimal = (former: Shape): Shape => ({
  kind: 'scalar',
  type: 'string',
  convert: value => decimalText((value as [number, Buffer])[1], (value as [number, Buffer])[0]),
  former,
})
