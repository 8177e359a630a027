// Serves files to Debian's installer, and writes its log into a file: node mirror.js FOLDER LOG
import { createSocket } from "node:dgram";
import { appendFileSync, readFile } from "node:fs";
import { createServer } from "node:http";
import { join, normalize } from "node:path";

const [folder, log] = process.argv.slice(2);
createServer((request, answer) => {
  readFile(join(folder, normalize(decodeURIComponent(request.url))), (error, content) => {
    answer.statusCode = error ? 404 : 200;
    answer.end(content);
  });
}).listen(80);
createSocket("udp4", (line) => appendFileSync(log, line)).bind(514);
process.stdin.resume().on("end", () => process.exit());
