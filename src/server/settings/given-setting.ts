/** A setting as the user gave it, from any source: its name, its text, and its origin for error messages. */
export interface GivenSetting {
  readonly name: string
  readonly text: string
  /** The origin, as the user wrote it: `--port`, `TIDELOG_PORT`, `port in tidelog.conf, line 3`. */
  readonly place: string
  /**
   * True if the setting was given under Kafka's name for it, such as `node.id`. Releases without clustering ignored
   * those names, so a standalone node still ignores such a setting if it cannot be honored.
   */
  readonly isKafkas?: true
}

/** Collects all problems with the settings, one sentence each, so that they are reported together. */
export interface Findings {
  /** Any error fails startup. */
  readonly errors: string[]
  readonly warnings: string[]
}

/** Strips the quotes that compose files, `--env-file` and users leave around values. No setting needs any. */
export function withoutQuotes(text: string): string {
  return /^(["'])(.*)\1$/s.exec(text)?.[2] ?? text
}

export function unknownName(place: string, nearest: string | null): string {
  return nearest === null ? `${place} is not known.` : `${place} is not known; did you mean ${nearest}?`
}
