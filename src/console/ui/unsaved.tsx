/** While this is rendered, the console asks before it leaves the screen, and the browser before it closes the page. */
import { useLayoutEffect, useState } from 'preact/hooks'
import { holdScreen, type Leaving } from '../core/router.ts'
import { ConfirmDialog } from './dialog.tsx'

export function UnsavedGuard({ what }: { readonly what: string }) {
  const [leaving, setLeaving] = useState<Leaving | null>(null)
  useLayoutEffect(() => holdScreen(setLeaving), [])
  if (leaving === null) return null
  const stay = () => {
    leaving.stay()
    setLeaving(null)
  }
  const leave = () => {
    leaving.leave()
    return false
  }
  return (
    <ConfirmDialog title={`Discard ${what}?`} action="Discard" dismissal="Keep editing" onSubmit={leave} onClose={stay}>
      <p>Your edits are not applied yet, and are lost if you leave.</p>
    </ConfirmDialog>
  )
}
