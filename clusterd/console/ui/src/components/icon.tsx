const PATHS = {
  overview: "M3 3h6v8H3zM3 14h6v3H3zM12 3h5v3h-5zM12 9h5v8h-5z",
  sql: "m4 5 5 5-5 5M11 15h6",
  live: "M2 10h3l3-6 4 12 3-6h3",
  catalog: "M3 4h14v12H3zM3 8h14M8 8v8",
  inside: "M8 2h4v4H8zM2 14h4v4H2zM14 14h4v4h-4zM10 6v4M4 14v-4h12v4",
  activity: "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14M10 6v4l3 2",
  start: "M5 18V3h11l-3 4 3 4H5",
  theme: "M16 12A7 7 0 1 1 8 3a6.5 6.5 0 0 0 8 9",
  leave: "M8 3H4v14h4M8 10h9m-3-3 3 3-3 3",
  code: "m7 6-4 4 4 4M13 6l4 4-4 4",
  run: "M6 4v12l10-6z",
  good: "m4 10 4 4 8-8",
  warning: "M10 3 2 17h16zM10 8v4m0 2.5v.1",
  bad: "M10 2a8 8 0 1 0 0 16 8 8 0 0 0 0-16M10 6v5m0 3v.1",
  neutral: "M10 2a8 8 0 1 0 0 16 8 8 0 0 0 0-16M10 9v5m0-8v.1",
};

export function Icon({ name }: { name: keyof typeof PATHS }) {
  return (
    <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
