// The browser's storage may be switched off or full. The console then works without remembering anything.

export function load(key: string): unknown {
  try {
    return JSON.parse(localStorage.getItem(`clusterd.${key}`) ?? "null");
  } catch {
    return null;
  }
}

export function save(key: string, value: unknown) {
  try {
    localStorage.setItem(`clusterd.${key}`, JSON.stringify(value));
  } catch {
    // Nothing depends on it.
  }
}
