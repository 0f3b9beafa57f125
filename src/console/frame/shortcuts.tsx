/** The keyboard shortcuts, and the dialog that lists them. */
import { useEffect } from 'preact/hooks'
import { href, navigate } from '../core/router.ts'
import { navItems } from '../core/subjects.ts'
import { Dialog } from '../ui/dialog.tsx'

/** How long after `g` the second key of a shortcut is accepted. */
const sequenceMs = 1_500

export function useShortcuts(onHelp: () => void): void {
  useEffect(() => {
    let goUntilMs = 0
    const onKey = (event: KeyboardEvent) => {
      const { key, timeStamp } = event
      const isTyping = (event.target as Element).matches('textarea, select, input:not([type=checkbox], [type=radio])')
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey || document.querySelector('dialog[open]')) return
      const target = timeStamp < goUntilMs ? navItems().find(item => item.key === key) : undefined
      const search = key === '/' ? document.querySelector<HTMLInputElement>('input[type=search]') : null
      goUntilMs = key === 'g' && !target ? timeStamp + sequenceMs : 0
      if (target) navigate(href([target.segment]))
      else if (search) search.focus()
      else if (key === '?') onHelp()
      else return
      event.preventDefault()
    }
    addEventListener('keydown', onKey)
    return () => removeEventListener('keydown', onKey)
  }, [])
}

export function ShortcutsDialog({ onClose }: { readonly onClose: () => void }) {
  const shortcuts: (readonly [string, ...string[]])[] = [
    ['Search on this screen', '/'],
    ...navItems().map(({ label, key }) => [`Go to ${label}`, 'g', key] as const),
    ['Close a dialog', 'Esc'],
    ['Show this list', '?'],
  ]
  return (
    <Dialog title="Keyboard shortcuts" onClose={onClose}>
      <dl class="shortcuts">
        {shortcuts.map(([what, ...keys]) => (
          <div key={what}>
            <dt>{what}</dt>
            <dd>
              {keys.map(key => (
                <kbd>{key}</kbd>
              ))}
            </dd>
          </div>
        ))}
      </dl>
    </Dialog>
  )
}
