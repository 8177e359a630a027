// On a phone, a table of the class `cards` shows each row as a card.
import "./cards.css";

/** The style that puts its heading before each cell. */
export function headingsOfCards(headings: string[]): string {
  return headings.map((heading, place) => `--heading-${place + 1}: ${JSON.stringify(heading && `${heading}: `)}`).join(";");
}
