/** Fills in the console's login page. */
import type { ConsoleTab } from './browser.ts'

export async function logIn({ page }: ConsoleTab, user: string, password: string): Promise<void> {
  const form = page.locator('.entrance')
  await form.getByRole('textbox', { name: 'User' }).fill(user)
  await form.getByRole('textbox', { name: 'Password' }).fill(password)
  await page.keyboard.press('Enter')
}
