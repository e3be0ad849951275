// A stand-in for libisal.so.2 that runs on any processor. Its tables have 8 bytes for each coefficient, like those of the GFNI routines of ISA-L 2.31.
// The environment variable FAKE_ISAL_FAULT makes it compute wrong results: "crc", "row-crc", "one-row", "all-rows", "tail" or "decode".
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

static uint8_t products[256][256];
static uint32_t crcs[256];

static int faulty(const char* name) {
  const char* fault = getenv("FAKE_ISAL_FAULT");
  return fault != NULL && strcmp(fault, name) == 0;
}

__attribute__((constructor)) static void prepare(void) {
  for (unsigned a = 0; a < 256; a++) {
    for (unsigned b = 0; b < 256; b++)
      for (unsigned x = a, y = b; y != 0; y >>= 1, x = x << 1 ^ (x & 0x80 ? 0x11d : 0)) products[a][b] ^= y & 1 ? x : 0;
    crcs[a] = a;
    for (int bit = 0; bit < 8; bit++) crcs[a] = crcs[a] >> 1 ^ (crcs[a] & 1 ? 0x82f63b78 : 0);
  }
}

unsigned crc32_iscsi(uint8_t* bytes, int count, unsigned crc) {
  for (int i = 0; i < count; i++) crc = crcs[(crc ^ bytes[i]) & 0xff] ^ crc >> 8;
  return count == 16384 && faulty("crc") ? ~crc : crc;
}

unsigned crc32_gzip_refl(unsigned crc, const uint8_t* bytes, uint64_t count) {
  crc = ~crc;
  for (uint64_t i = 0; i < count; i++) {
    crc ^= bytes[i];
    for (int bit = 0; bit < 8; bit++) crc = crc >> 1 ^ (crc & 1 ? 0xedb88320 : 0);
  }
  return count == 100 && faulty("row-crc") ? crc : ~crc;
}

static uint8_t inverse(int a) {
  int b = 1;
  while (products[a][b] != 1) b++;
  return b;
}

void gf_gen_cauchy1_matrix(uint8_t* matrix, int rows, int k) {
  for (int i = 0; i < rows; i++)
    for (int j = 0; j < k; j++) matrix[i * k + j] = i < k ? i == j : inverse(i ^ j);
}

static int isParityRow(const uint8_t* row, int k) {
  for (int j = 0; j < k; j++)
    if (products[row[j]][inverse(row[0] | (row[0] == 0)) ^ j] != 1) return 0;
  return 1;
}

void ec_init_tables(int k, int rows, uint8_t* coefficients, uint8_t* tables) {
  for (int i = 0; i < k * rows; i++) memset(tables + 8 * i, coefficients[i], 8);
  if (faulty("decode") && !isParityRow(coefficients, k)) tables[0] ^= 1;
}

void ec_encode_data(int bytes, int k, int rows, uint8_t* tables, uint8_t** sources, uint8_t** targets) {
  for (int row = 0; row < rows; row++) {
    memset(targets[row], 0, bytes);
    for (int j = 0; j < k; j++) {
      const uint8_t* times = products[tables[8 * (row * k + j)]];
      for (int at = 0; at < bytes; at++) targets[row][at] ^= times[sources[j][at]];
    }
  }
  if (faulty(rows == 1 ? "one-row" : "all-rows") || (bytes % 64 != 0 && faulty("tail"))) targets[rows - 1][bytes - 1] ^= 1;
}
