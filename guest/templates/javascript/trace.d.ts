// The host's interface in wit/trace.wit, for editors and type checkers.
declare module "verbatim:produce/trace@1.1.0" {
  export function line(text: string): void;
}
