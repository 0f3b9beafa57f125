/**
 * Enables Node's compile cache for the installed command, before `bin/tidelog.cjs` loads the program. The cache is in a
 * private directory, because Node's default is in the temporary directory, where another user could plant code.
 */
import { enableCompileCache } from 'node:module'
import { join } from 'node:path'
import { cacheFolder, privateFolder } from '../platform/cache-folder.ts'

try {
  enableCompileCache(await privateFolder(join(cacheFolder(), 'compile-cache')))
} catch {
  // Without a private folder the program only starts more slowly.
}
