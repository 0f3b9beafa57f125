/** A job's progress and result as JSON text, within the sizes that the broker keeps. */
import { asError, TidelogError } from '../../base/errors.ts'
import { usageError } from '../shared/arguments.ts'
import { jsonText } from '../shared/json.ts'

const progressBytesMax = 1_024
const resultBytesMax = 16_384

export function progressText(value: unknown): string {
  const { text, error } = reportOf('progress', value, progressBytesMax)
  if (error !== null) throw error
  return text
}

/**
 * Never throws, because the job is done. With an error, the text is too long or is no JSON, so that a program which
 * waits for the result gets an error too, and does not take the result for undefined.
 */
export const resultText = (value: unknown) => reportOf('result', value, resultBytesMax)

function reportOf(what: string, value: unknown, bytesMax: number): { text: string; error: TidelogError | null } {
  try {
    const text = jsonText(value)
    if (text === undefined) throw new Error(`its type is ${typeof value}`)
    const bytes = Buffer.byteLength(text)
    if (bytes <= bytesMax) return { text, error: null }
    const error = new TidelogError(
      'TOO_LARGE',
      `The ${what} of a job may have ${bytesMax} bytes as JSON, not ${bytes}.`,
    )
    return { text: text.slice(0, bytesMax + 1).toWellFormed(), error }
  } catch (cause) {
    const error = usageError(`The ${what} of a job cannot be written as JSON: ${asError(cause).message}`)
    return { text: error.message.toWellFormed(), error }
  }
}
