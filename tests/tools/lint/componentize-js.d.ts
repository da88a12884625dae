// The part of ComponentizeJS that the JavaScript template uses. The package is too large to install for its types.
declare module "@bytecodealliance/componentize-js" {
  export function componentize(options: {
    sourcePath: string;
    witWorld: string;
    worldName: string;
    disableFeatures: ("stdio" | "random" | "clocks" | "http" | "fetch-event")[];
  }): Promise<{ component: Uint8Array }>;
}
