/**
 * Recognizes text that was meant to name a bucket, but would be a valid name for a folder. A stateless broker would keep
 * its only copy there. The text may hold a secret, so no sentence quotes it.
 */
import { readdirSync } from 'node:fs'

const s3Form = 's3://BUCKET/PREFIX?region=REGION'
export const azureForm = 'azure://ACCOUNT/CONTAINER/PREFIX'
export const azureVariables = 'AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN'

const mistakes: readonly (readonly [RegExp, string])[] = [
  [/^\\?["'`“”„‘’<]/, 'has quotes around it: leave them out'],
  [
    /(?:^|;)\s*(?:DefaultEndpointsProtocol|Account(?:Name|Key)|BlobEndpoint|SharedAccessSignature|UseDevelopmentStorage)=/i,
    `is a connection string: write ${azureForm}, and set ${azureVariables} in the environment`,
  ],
  [/^arn:/i, `is an ARN: write ${s3Form}`],
  [
    // A first part with the signs of a URL, a setting or a variable; a query; a URL without its colon; a provider's host.
    /^[^/\\]*[:=;@${]|\?.*=|^(?:s3|azure|https?)\/\/|^[^/\\]*\b(?:amazonaws\.com|core\.windows\.net|googleapis\.com)\b/i,
    `names neither a bucket nor a folder: write ${s3Form} or ${azureForm}, or begin a folder with ./`,
  ],
]

/** Why the text is probably not meant as a folder, as the end of a sentence. Null for a path that begins like one. */
export function whyNotFolder(text: string): string | null {
  if (/^(?:\.{0,2}[/\\](?!["'])|[a-z]:[/\\])/i.test(text)) return null
  return mistakes.find(([pattern]) => pattern.test(text))?.[1] ?? null
}

/**
 * Whether a cluster or a journal volume has objects in the folder. `store check` leaves a folder too, but none with a
 * cluster's id.
 */
export function holdsStore(path: string): boolean {
  try {
    return readdirSync(path).some(name => /^[0-9a-f]{32}$/.test(name))
  } catch {
    return false
  }
}
