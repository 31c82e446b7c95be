// Unfinished edits, kept in the tab's storage so that they survive a reload and a new login.

const PREFIX = "remuda-draft:";

/** The storage can be disabled or full. The editor then still asks before the page is left. */
function withStorage<T>(action: (storage: Storage) => T): T | undefined {
  try {
    return action(sessionStorage);
  } catch {
    return undefined;
  }
}

export function readDraft<T>(key: string): T | undefined {
  return withStorage((storage) => JSON.parse(storage.getItem(PREFIX + key) ?? "") as T);
}

export function writeDraft(key: string, draft: unknown) {
  withStorage((storage) => storage.setItem(PREFIX + key, JSON.stringify(draft)));
}

export function removeDraft(key: string) {
  withStorage((storage) => storage.removeItem(PREFIX + key));
}

/** Drafts can contain passwords, so a logout removes them. */
export function removeAllDrafts() {
  withStorage((storage) => Object.keys(storage).forEach((key) => key.startsWith(PREFIX) && storage.removeItem(key)));
}
