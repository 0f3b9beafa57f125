/** The errors of the schema registry's API. The first three digits of a code are its HTTP status. */
export const registryErrors = {
  denied: 40301,
  unknownPath: 404,
  unknownSubject: 40401,
  unknownVersion: 40402,
  unknownSchema: 40403,
  subjectDeleted: 40404,
  subjectNotDeleted: 40405,
  versionDeleted: 40406,
  versionNotDeleted: 40407,
  noLevel: 40408,
  noMode: 40409,
  incompatible: 409,
  invalidRequest: 422,
  invalidSchema: 42201,
  invalidVersion: 42202,
  invalidLevel: 42203,
  invalidMode: 42204,
  notPermitted: 42205,
  referenced: 42206,
  invalidSubject: 42208,
  tooLarge: 42209,
  failed: 500,
  unavailable: 503,
} as const

export class RegistryError extends Error {
  override readonly name = 'RegistryError'
  readonly code: number

  constructor(kind: keyof typeof registryErrors, message: string) {
    super(message)
    this.code = registryErrors[kind]
  }
}
