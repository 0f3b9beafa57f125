/** The dark or light theme. It follows the system until the user chooses the other one. */
import { Observable } from './observable.ts'

export type Theme = 'light' | 'dark'

const key = 'tidelog.theme'
const prefersDark = matchMedia('(prefers-color-scheme: dark)')
const ofSystem = (): Theme => (prefersDark.matches ? 'dark' : 'light')

export const theme = new Observable<Theme>(ofSystem())

export function applyTheme(): void {
  const update = () => show(stored() ?? ofSystem())
  prefersDark.addEventListener('change', update)
  update()
}

export function switchTheme(): void {
  const next = theme.value === 'dark' ? 'light' : 'dark'
  show(next)
  try {
    if (next === ofSystem()) localStorage.removeItem(key)
    else localStorage.setItem(key, next)
  } catch {
    // Storage is blocked: the choice lasts until the page is closed.
  }
}

function show(value: Theme): void {
  document.documentElement.dataset['theme'] = value
  theme.set(value)
}

function stored(): Theme | null {
  try {
    const value = localStorage.getItem(key)
    return value === 'light' || value === 'dark' ? value : null
  } catch {
    return null
  }
}
