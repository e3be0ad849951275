// Encrypts and decrypts short messages with AES-256-GCM. src/base/crypto/message-cipher.ts owns the format, the keys
// and the counters. Every commit of an encrypted pool seals a message, and Node's interface takes many times longer
// than the cipher itself.
#ifndef OSTRAKA_IO_MESSAGES_H
#define OSTRAKA_IO_MESSAGES_H

#include <cstddef>
#include <cstdint>

namespace ostraka {

constexpr size_t kMessageKeyBytes = 32;
constexpr size_t kMessageTagBytes = 16;

struct Message {
  const uint8_t* key;
  // The nonce is this number, little endian, followed by zeros.
  uint32_t counter;
  const uint8_t* context;
  size_t contextBytes;
  // The size of the plaintext, below 2^31.
  size_t bytes;
};

// Writes the ciphertext and the tag. Returns false if libcrypto fails.
bool sealMessage(const Message& message, const uint8_t* plaintext, uint8_t* sealed);
// Returns 0, -EBADMSG if the message is not authentic, or -ENOMEM if libcrypto fails.
int unsealMessage(const Message& message, const uint8_t* sealed, uint8_t* plaintext);

}  // namespace ostraka

#endif
