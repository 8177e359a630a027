// Tables as CSV (RFC 4180), for spreadsheets.

export function csv(rows: readonly (readonly string[])[]): string {
  return rows.map((row) => row.map(field).join(",") + "\r\n").join("");
}

function field(text: string): string {
  // A spreadsheet would take such a text for a formula. Names come from people, and can contain one.
  // In many countries it divides at semicolons, so that a cell begins there too, or after a line break.
  const harmless = text.replace(/(^|[;\n])(?="*[=+\-@\t\r])/g, "$1'");
  return /[",\r\n]/.test(harmless) ? `"${harmless.replaceAll('"', '""')}"` : harmless;
}
