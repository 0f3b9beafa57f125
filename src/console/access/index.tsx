/** Login, users and ACLs. */
import type { Subject } from '../core/subjects.ts'

export const access: Subject = {}
