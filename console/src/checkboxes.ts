// Keeps the list of values that a group of checkboxes has chosen.

/** The chosen values after one checkbox has changed, in the order of the checkboxes. A value without a checkbox is dropped. */
export function afterTick(all: string[], chosen: string[], changed: string, isOn: boolean): string[] {
  return all.filter((value) => (value === changed ? isOn : chosen.includes(value)));
}
